import Glibc
import Synchronization

/// How one run of a service has ended.
public struct UnitEnd: Equatable, Sendable {
    /// What has become of the main process.
    public enum Process: Equatable, Sendable {
        /// It was never started.
        case none
        /// It has exited with this status.
        case exited(Int32)
        /// This signal has ended it.
        case killed(Int32)
    }

    /// systemd's word: `success`, `exit-code`, `signal`, `timeout`, `watchdog`, `oom-kill`, ...
    public var result: String
    /// What has become of the main process.
    public var process: Process

    /// Describes an end.
    public init(result: String, process: Process) {
        self.result = result
        self.process = process
    }
}

/// Starts and stops services; tests put their own here.
public protocol UnitManager: Sendable {
    /// Starts a service, waits until it has ended, and leaves nothing of it behind.
    func run(_ unit: String) async throws(BusError) -> UnitEnd

    /// Asks for a stop, and does not wait for it.
    func stop(_ unit: String) async throws(BusError)
}

/// The units of this machine, by systemd's D-Bus interface.
///
/// A caller that is not root needs polkit's action `org.freedesktop.systemd1.manage-units` for the
/// verbs `ref`, `start`, `stop` and `reset-failed`.
public final class SystemdUnits: UnitManager {
    /// Who waits for a change of a unit, by its object path.
    private final class Watchers: Sendable {
        let byPath = Mutex<[String: AsyncStream<Void>.Continuation]>([:])
    }

    private let bus: ManagerBus
    private let watchers = Watchers()
    private static let prefix = "org.freedesktop.systemd1"

    /// Connects to the system bus.
    ///
    /// - Parameter onFailure: called once if the connection fails or ends.
    public init(onFailure: @escaping @Sendable (BusError) -> Void) {
        bus = ManagerBus(
            onChange: { [watchers] path in watchers.byPath.withLock { $0[path] }?.yield() },
            onFailure: onFailure
        )
    }

    /// Starts a service, waits until it has ended, and leaves nothing of it behind.
    public func run(_ unit: String) async throws(BusError) -> UnitEnd {
        // Without a reference systemd forgets a unit, and its exit status, as soon as it has ended.
        try await manage("RefUnit", unit)
        do throws(BusError) {
            let end = try await runReferenced(unit)
            if end.result != "success" { try? await manage("ResetFailedUnit", unit) }
            try? await manage("UnrefUnit", unit)
            return end
        } catch {
            try? await manage("UnrefUnit", unit)
            throw error
        }
    }

    /// Asks for a stop, and does not wait for it.
    public func stop(_ unit: String) async throws(BusError) { try await job("StopUnit", unit) }

    /// Stops all units whose names match a pattern, and clears those that have failed.
    ///
    /// - Returns: the units that still run.
    public func clear(matching pattern: String) async throws(BusError) -> [String] {
        let fields = try await bus.call(
            "/org/freedesktop/systemd1",
            "\(Self.prefix).Manager",
            "ListUnitsByPatterns",
            .texts([]),
            .texts([pattern])
        )
        var running: [String] = []
        // Ten fields a unit: the first is its name, the fourth its state, the eighth its job.
        for first in stride(from: 0, to: fields.count - 9, by: 10) {
            let (unit, state, job) = (fields[first], fields[first + 3], fields[first + 7])
            if state == "failed" { try? await manage("ResetFailedUnit", unit) }
            guard !Self.isOver(state) || job != "0" else { continue }
            running.append(unit)
            if state != "deactivating" { try? await stop(unit) }
        }
        return running
    }

    /// Reads properties of a service, which need not run; fails without the right to manage it.
    ///
    /// - Returns: for each name the texts and numbers of its value; a flag is `0` or `1`.
    public func properties(
        _ names: [String],
        of unit: String
    ) async throws(BusError) -> [String: [String]] {
        try await manage("RefUnit", unit)
        var found: [String: [String]] = [:]
        for name in names { found[name] = try? await get("Service", name, unit) }
        try await manage("UnrefUnit", unit)
        return found
    }

    private func runReferenced(_ unit: String) async throws(BusError) -> UnitEnd {
        let path = ManagerBus.path(of: unit)
        let (changes, input) = AsyncStream<Void>.makeStream(bufferingPolicy: .bufferingNewest(1))
        watchers.byPath.withLock { $0[path] = input }
        // No signal comes for what happens while systemd executes itself again.
        let timer = Task {
            while true {
                try await Task.sleep(for: .seconds(2))
                input.yield()
            }
        }
        defer {
            timer.cancel()
            watchers.byPath.withLock { $0[path] = nil }
        }
        let startTime = "ExecMainStartTimestampMonotonic"
        let before = try await get("Service", startTime, unit)
        do throws(BusError) {
            try await job("StartUnit", unit)
        } catch {
            // Without an answer the unit may have started all the same.
            guard error.isSilence else { throw error }
        }
        for await _ in changes {
            do throws(BusError) {
                // In this order: a unit whose start is only queued is inactive, too.
                guard try await get("Unit", "Job", unit).first == "0",
                    Self.isOver(try await get("Unit", "ActiveState", unit).first)
                else { continue }
                return try await end(of: unit, hasRun: get("Service", startTime, unit) != before)
            } catch {
                guard error.isSilence else { throw error }
            }
        }
        throw BusError("nobody waits for \(unit) any more")
    }

    private func end(of unit: String, hasRun: Bool) async throws(BusError) -> UnitEnd {
        let result = try await get("Service", "Result", unit).first ?? ""
        // What the unit says of its process may be about an earlier run.
        guard hasRun else { return UnitEnd(result: result, process: .none) }
        let code = try await get("Service", "ExecMainCode", unit).first.flatMap { Int($0) }
        let status = try await get("Service", "ExecMainStatus", unit).first.flatMap { Int32($0) }
        guard let code, code != 0, let status else {
            return UnitEnd(result: result, process: .none)
        }
        return UnitEnd(
            result: result,
            process: code == CLD_EXITED ? .exited(status) : .killed(status)
        )
    }

    private static func isOver(_ state: String?) -> Bool {
        state == "inactive" || state == "failed"
    }

    private func manage(_ method: String, _ unit: String) async throws(BusError) {
        let interface = "\(Self.prefix).Manager"
        _ = try await bus.call("/org/freedesktop/systemd1", interface, method, .text(unit))
    }

    private func job(_ method: String, _ unit: String) async throws(BusError) {
        let (path, interface) = ("/org/freedesktop/systemd1", "\(Self.prefix).Manager")
        _ = try await bus.call(path, interface, method, .text(unit), .text("replace"))
    }

    private func get(
        _ interface: String,
        _ name: String,
        _ unit: String
    ) async throws(BusError) -> [String] {
        try await bus.call(
            ManagerBus.path(of: unit),
            "org.freedesktop.DBus.Properties",
            "Get",
            .text("\(Self.prefix).\(interface)"),
            .text(name)
        )
    }
}

extension BusError {
    /// Whether systemd has not answered, as while it executes itself again.
    fileprivate var isSilence: Bool {
        ["NoReply", "Timeout", "TimedOut", "ServiceUnknown", "NameHasNoOwner"].contains {
            name == "org.freedesktop.DBus.Error.\($0)"
        }
    }
}
