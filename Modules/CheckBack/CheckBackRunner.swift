import Disk
import Glibc
import Model
public import Settings
import Synchronization

/// Why a check-back has given no answer.
public struct CheckBackError: Error, Equatable, Sendable, CustomStringConvertible {
    /// What has happened, as the end of a sentence.
    public let description: String

    init(_ description: String) { self.description = description }

    /// A call of the system has failed.
    init(_ what: String, code: Int32) {
        description = "\(what): \(String(cString: strerror(code)))"
    }
}

/// Asks one check-back, on threads of its own.
///
/// - Thread: any.
public final class CheckBackRunner: Sendable {
    /// The names and values of a question.
    public typealias Values = [(name: String, value: String)]

    private struct Worker {
        let thread: ThreadExecutor
        var questions = 0
    }

    private let settings: CheckBackSettings
    private let startThread: @Sendable () -> ThreadExecutor?
    /// Started when they are needed.
    private let workers = Mutex<[Worker]>([])
    private static let workersMax = 4

    /// Makes a runner; nothing is started before the first question.
    public convenience init(_ settings: CheckBackSettings) {
        self.init(settings) { ThreadExecutor.tryToStart(name: "check-back") }
    }

    init(_ settings: CheckBackSettings, startThread: @escaping @Sendable () -> ThreadExecutor?) {
        self.settings = settings
        self.startThread = startThread
    }

    /// Asks once; the caller has to limit how many questions wait.
    ///
    /// - Parameters:
    ///   - values: parameters of the URL; for a program, variables `MARTLET_NAME` in capitals.
    ///   - completion: called on one of the threads, with the first word of the answer; at once
    ///     if there is no thread.
    public func ask(
        _ values: Values,
        completion: @escaping @Sendable (Result<String, CheckBackError>) -> Void
    ) {
        let chosen = workers.withLock { workers -> (Int, ThreadExecutor)? in
            let wantsMore =
                workers.count < Self.workersMax && workers.allSatisfy { $0.questions > 0 }
            if wantsMore, let thread = startThread() { workers.append(Worker(thread: thread)) }
            let place = workers.indices.min { workers[$0].questions < workers[$1].questions }
            guard let place else { return nil }
            workers[place].questions += 1
            return (place, workers[place].thread)
        }
        guard let (place, thread) = chosen else {
            return completion(.failure(CheckBackError("the system gives no thread: see TasksMax=")))
        }
        thread.run { [self] in
            let result = Result { () throws(CheckBackError) in try answer(values) }
            workers.withLock { $0[place].questions -= 1 }
            completion(result)
        }
    }

    private func answer(_ values: Values) throws(CheckBackError) -> String {
        let deadline = ContinuousClock.now + settings.timeout
        let text =
            switch settings.target {
            case .http(let address, let path): try httpGet(address, path, values, until: deadline)
            case .command(let words): try output(of: words, values, until: deadline)
            }
        let word = text.drop { $0 <= 32 }.prefix { $0 > 32 }
        return String(decoding: word, as: UTF8.self)
    }
}

/// The most bytes of an answer, with all headers of HTTP.
let answerBytesMax = 16 << 10

/// Waits until a socket or a pipe can be read or written.
func wait(
    for events: Int32,
    on descriptor: Int32,
    until deadline: ContinuousClock.Instant
) throws(CheckBackError) {
    while true {
        let left = ContinuousClock.now.duration(to: deadline)
        guard left > .zero else { throw CheckBackError("it did not answer in time") }
        var wanted = pollfd(fd: descriptor, events: Int16(events), revents: 0)
        let count = poll(&wanted, 1, Int32(left / .milliseconds(1)) + 1)
        if count > 0 { return }
        if count < 0, errno != EINTR { throw CheckBackError("poll failed", code: errno) }
    }
}

/// Reads until the other side has closed, or until `isEnough` says so.
func readAll(
    _ descriptor: Int32,
    until deadline: ContinuousClock.Instant,
    isEnough: ([UInt8]) -> Bool = { _ in false }
) throws(CheckBackError) -> [UInt8] {
    var (bytes, piece) = ([UInt8](), [UInt8](repeating: 0, count: 4_096))
    while !isEnough(bytes) {
        try wait(for: POLLIN, on: descriptor, until: deadline)
        let count = read(descriptor, &piece, piece.count)
        if count == 0 { break }
        if count < 0, errno != EINTR, errno != EAGAIN {
            throw CheckBackError("its answer could not be read", code: errno)
        }
        bytes += piece.prefix(max(count, 0))
        guard bytes.count <= answerBytesMax else { throw CheckBackError("its answer was too long") }
    }
    return bytes
}
