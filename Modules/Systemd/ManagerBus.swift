import CSystemd
import Glibc
import Synchronization

/// Why the service manager has not done what was asked.
public struct BusError: Error, Equatable, CustomStringConvertible {
    /// D-Bus's name of the error; empty if the bus itself has failed.
    public let name: String
    /// A sentence for the journal.
    public let description: String

    /// Joins a name and a sentence.
    public init(name: String = "", _ description: String) {
        self.name = name
        self.description = description
    }

    fileprivate init(_ what: String, code: Int32) {
        self.init("\(what): \(String(cString: strerror(-code)))")
    }

    /// Whether the caller has no right to ask this.
    public var isDenial: Bool {
        name.hasSuffix(".AccessDenied") || name.hasSuffix(".InteractiveAuthorizationRequired")
    }
}

/// An argument of a call.
enum BusArgument: Sendable {
    case text(String)
    case texts([String])
}

/// A connection to systemd on the system bus.
///
/// sd-bus is not made for threads, so one thread of its own makes all calls of the library.
final class ManagerBus: Sendable {
    /// A call; its answer is every text and number in the reply, in order, as texts.
    fileprivate final class Call: Sendable {
        let path: String
        let interface: String
        let member: String
        let arguments: [BusArgument]
        let answer: CheckedContinuation<Result<[String], BusError>, Never>

        init(
            _ target: (path: String, interface: String, member: String),
            _ arguments: [BusArgument],
            _ answer: CheckedContinuation<Result<[String], BusError>, Never>
        ) {
            (path, interface, member) = target
            self.arguments = arguments
            self.answer = answer
        }
    }

    private struct State {
        var waiting: [Call] = []
        var failure: BusError?
    }

    private let state = Mutex(State())
    private let wake = eventfd(0, Int32(EFD_CLOEXEC | EFD_NONBLOCK))
    private let onChange: @Sendable (_ path: String) -> Void

    /// The bus refuses a connection more than 128 open calls.
    private static let openCallsMax = 64
    private static let manager = "org.freedesktop.systemd1"

    /// Connects.
    ///
    /// - Parameters:
    ///   - onChange: called with the object path of a unit whose state has changed.
    ///   - onFailure: called once if the connection ends; all calls fail from then on.
    init(
        onChange: @escaping @Sendable (_ path: String) -> Void,
        onFailure: @escaping @Sendable (BusError) -> Void
    ) {
        self.onChange = onChange
        NamedThread.start(name: "system bus") { [self] in
            let failure = serve()
            let waiting = state.withLock { state in
                defer { state = State(failure: failure) }
                return state.waiting
            }
            for call in waiting { call.answer.resume(returning: .failure(failure)) }
            onFailure(failure)
        }
    }

    deinit { close(wake) }

    /// Calls a method; without an answer it fails after 25 seconds.
    func call(
        _ path: String,
        _ interface: String,
        _ member: String,
        _ arguments: BusArgument...
    ) async throws(BusError) -> [String] {
        let result: Result<[String], BusError> = await withCheckedContinuation { answer in
            let failure = state.withLock { state in
                guard state.failure == nil else { return state.failure }
                state.waiting.append(Call((path, interface, member), arguments, answer))
                return nil
            }
            if let failure { return answer.resume(returning: .failure(failure)) }
            eventfd_write(wake, 1)
        }
        return try result.get()
    }

    /// The object path of a unit.
    static func path(of unit: String) -> String {
        var path: UnsafeMutablePointer<CChar>?
        defer { free(path) }
        sd_bus_path_encode("/org/freedesktop/systemd1/unit", unit, &path)
        return path.map { String(cString: $0) } ?? "/"
    }

    // MARK: The thread

    /// A call that was sent, and its reply once that is there.
    private final class OpenCall {
        let call: Call
        var reply: Result<[String], BusError>?

        init(_ call: Call) { self.call = call }
    }

    /// Sends and receives until the connection fails.
    private func serve() -> BusError {
        var bus: OpaquePointer?
        var open: [OpenCall] = []
        var code = wake < 0 ? -EMFILE : sd_bus_open_system(&bus)
        if code >= 0 { code = listen(bus) }
        while code >= 0 {
            let room = Self.openCallsMax - open.count
            let calls = state.withLock { state in
                defer { state.waiting.removeFirst(min(room, state.waiting.count)) }
                return Array(state.waiting.prefix(room))
            }
            open += calls.map { send($0, bus) }
            code = sd_bus_process(bus, nil)
            let count = open.count
            open.removeAll { one in
                if let reply = one.reply { one.call.answer.resume(returning: reply) }
                return one.reply != nil
            }
            if code == 0, open.count == count { code = wait(bus) }
        }
        sd_bus_close_unref(bus)
        let failure = BusError("no connection to the system bus", code: code)
        for one in open { one.call.answer.resume(returning: .failure(failure)) }
        return failure
    }

    private func listen(_ bus: OpaquePointer?) -> Int32 {
        let match = """
            type='signal',sender='\(Self.manager)',interface='org.freedesktop.DBus.Properties',\
            member='PropertiesChanged',arg0='\(Self.manager).Unit'
            """
        let handler: sd_bus_message_handler_t = { message, context, _ in
            guard let context, let path = sd_bus_message_get_path(message) else { return 0 }
            Unmanaged<ManagerBus>.fromOpaque(context).takeUnretainedValue()
                .onChange(String(cString: path))
            return 0
        }
        return sd_bus_add_match(bus, nil, match, handler, Unmanaged.passUnretained(self).toOpaque())
    }

    private func wait(_ bus: OpaquePointer?) -> Int32 {
        let (descriptor, events) = (sd_bus_get_fd(bus), sd_bus_get_events(bus))
        guard descriptor >= 0, events >= 0 else { return min(descriptor, events) }
        var watched = [
            pollfd(fd: descriptor, events: Int16(truncatingIfNeeded: events), revents: 0),
            pollfd(fd: wake, events: Int16(POLLIN), revents: 0),
        ]
        // The library's only timers are those of open calls, for which a second is exact enough.
        var timer = UInt64.max
        sd_bus_get_timeout(bus, &timer)
        poll(&watched, 2, timer == .max ? -1 : timer == 0 ? 0 : 1_000)
        var count: eventfd_t = 0
        eventfd_read(wake, &count)
        return 0
    }

    private func send(_ call: Call, _ bus: OpaquePointer?) -> OpenCall {
        let open = OpenCall(call)
        var message: OpaquePointer?
        defer { sd_bus_message_unref(message) }
        var code = sd_bus_message_new_method_call(
            bus,
            &message,
            Self.manager,
            call.path,
            call.interface,
            call.member
        )
        for argument in call.arguments where code >= 0 { code = Self.append(argument, to: message) }
        let handler: sd_bus_message_handler_t = { reply, context, _ in
            guard let context else { return 0 }
            Unmanaged<OpenCall>.fromOpaque(context).takeUnretainedValue().reply =
                ManagerBus.read(reply)
            return 1
        }
        if code >= 0 {
            let context = Unmanaged.passUnretained(open).toOpaque()
            code = sd_bus_call_async(bus, nil, message, handler, context, 0)
        }
        if code < 0 { open.reply = .failure(BusError("cannot send \(call.member)", code: code)) }
        return open
    }

    private static func append(_ argument: BusArgument, to message: OpaquePointer?) -> Int32 {
        switch argument {
        case .text(let text):
            return text.withCString { sd_bus_message_append_basic(message, letter("s"), $0) }
        case .texts(let texts):
            var code = sd_bus_message_open_container(message, letter("a"), "s")
            for text in texts where code >= 0 { code = append(.text(text), to: message) }
            return code < 0 ? code : sd_bus_message_close_container(message)
        }
    }

    private static func letter(_ scalar: Unicode.Scalar) -> CChar { CChar(scalar.value) }

    private static func read(_ reply: OpaquePointer?) -> Result<[String], BusError> {
        if let error = sd_bus_message_get_error(reply)?.pointee {
            let name = error.name.map { String(cString: $0) } ?? ""
            return .failure(BusError(name: name, error.message.map { String(cString: $0) } ?? name))
        }
        var values: [String] = []
        let code = read(reply, into: &values)
        return code < 0 ? .failure(BusError("cannot read a reply", code: code)) : .success(values)
    }

    /// Reads the rest of a container; D-Bus limits how deep they are nested.
    private static func read(_ reply: OpaquePointer?, into values: inout [String]) -> Int32 {
        var type: CChar = 0
        var contents: UnsafePointer<CChar>?
        var code = sd_bus_message_peek_type(reply, &type, &contents)
        while code > 0 {
            func basic<Value>(_ empty: Value) -> Value {
                var value = empty
                code = withUnsafeMutablePointer(to: &value) {
                    sd_bus_message_read_basic(reply, type, $0)
                }
                return value
            }
            switch Unicode.Scalar(UInt8(truncatingIfNeeded: type)) {
            case "s", "o":
                values.append(basic(UnsafePointer<CChar>?.none).map { String(cString: $0) } ?? "")
            case "b", "i": values.append(String(basic(Int32(0))))
            case "u": values.append(String(basic(UInt32(0))))
            case "t": values.append(String(basic(UInt64(0))))
            case "a", "r", "v":
                code = sd_bus_message_enter_container(reply, type, contents)
                if code >= 0 { code = read(reply, into: &values) }
                if code >= 0 { code = sd_bus_message_exit_container(reply) }
            default: code = -EBADMSG
            }
            if code >= 0 { code = sd_bus_message_peek_type(reply, &type, &contents) }
        }
        return code
    }
}
