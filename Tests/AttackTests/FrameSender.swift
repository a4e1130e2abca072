import ClusterHarness
import Glibc

/// Something that a receiver must survive.
struct AttackFrame: Sendable {
    var number: Int
    var bytes: [UInt8]
    /// A right request that must be answered first: it turns the connection into a stream.
    var hello: [UInt8] = []
    /// Whether the receiver waits for more after it, so that nothing can follow.
    var isUnfinished = false
}

/// Makes frames for one kind of port; a frame depends on the seed and its number alone.
protocol FrameSource: Sendable {
    /// Whether the frame at which the receiver closes the connection is answered, too.
    var isRefusalAnswered: Bool { get }
    /// How many connections are open at once.
    var linesMax: Int { get }
    func frame(_ number: Int) -> AttackFrame
}

extension FrameSource {
    var linesMax: Int { 64 }
}

/// Sends frames over many connections at once.
///
/// A receiver closes a connection at the first frame that it does not understand. Those behind it
/// are sent again on the next one, so that each of them is looked at.
struct FrameSender {
    /// What became of the frames.
    struct Outcome {
        var connections = 0
        /// Frames of streams that were not sent, since the stream was refused.
        var refusedStreams = 0
        /// Whether the receiver ended; then those that may have done it, the latest last.
        var suspects: [Int]?
    }

    private static let framesPerLine = 16
    /// After such a silence nothing more is expected on a connection: some requests wait.
    private static let silenceMax: Int64 = 50
    /// So many frames are kept that might have ended the receiver a moment later.
    private static let recentMax = 1_000

    let port: UInt16
    let source: any FrameSource
    let isRunning: () -> Bool

    /// Sends the frames with these numbers; ends early when the receiver does.
    func send(_ numbers: some Sequence<Int>) -> Outcome {
        var coming = numbers.makeIterator()
        var again: [AttackFrame] = []
        var lines: [AttackLine] = []
        var recent: [Int] = []
        var outcome = Outcome()
        func next() -> AttackFrame? { again.popLast() ?? coming.next().map(source.frame) }
        while true {
            while lines.count < source.linesMax {
                let frames = Self.take(next: next) { again.append($0) }
                guard !frames.isEmpty else { break }
                guard let line = AttackLine(port: port, frames) else { break }
                outcome.connections += 1
                lines.append(line)
            }
            guard isRunning() else {
                outcome.suspects = recent + lines.flatMap { $0.frames.map(\.number) }
                return outcome
            }
            if lines.isEmpty { return outcome }
            AttackLine.wait(for: lines)
            for line in lines {
                line.work(silenceMax: Self.silenceMax)
                guard line.isOver else { continue }
                let seen = line.seen(isRefusalAnswered: source.isRefusalAnswered)
                recent += line.frames.prefix(seen).map(\.number)
                again += line.frames.dropFirst(seen).reversed()
                if line.isStreamRefused { outcome.refusedStreams += 1 }
            }
            lines.removeAll(where: \.isOver)
            if recent.count > 2 * Self.recentMax { recent.removeFirst(Self.recentMax) }
        }
    }

    /// The frames that may share a connection.
    private static func take(
        next: () -> AttackFrame?,
        giveBack: (AttackFrame) -> Void
    ) -> [AttackFrame] {
        var frames: [AttackFrame] = []
        while frames.count < framesPerLine, let frame = next() {
            let isAlone = frame.isUnfinished || !frame.hello.isEmpty
            if isAlone, !frames.isEmpty {
                giveBack(frame)
                return frames
            }
            frames.append(frame)
            if isAlone { return frames }
        }
        return frames
    }
}

/// One connection of a sender.
final class AttackLine {
    let frames: [AttackFrame]
    private let descriptor: Int32
    private var output: [UInt8]
    private var written = 0
    private var isHelloOpen: Bool
    private var isShut = false
    private var lastActivity = monotonicMilliseconds()
    /// Whole answers so far, and how many bytes are missing of the one that comes.
    private var answers = 0
    private var head: [UInt8] = []
    private var missing = 0
    private(set) var isOver = false

    /// Begins to connect; nil if there is no socket for it.
    init?(port: UInt16, _ frames: [AttackFrame]) {
        let kind = SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue
        descriptor = socket(AF_INET, Int32(kind), 0)
        guard descriptor >= 0 else { return nil }
        self.frames = frames
        let hello = frames[0].hello
        isHelloOpen = !hello.isEmpty
        output = hello.isEmpty ? frames.flatMap(\.bytes) : hello
        var one: Int32 = 1
        setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &one, 4)
        _ = Loopback.withAddress(port) { connect(descriptor, $0, $1) }
    }

    deinit { close(descriptor) }

    /// Whether a stream was refused before its frame could be sent.
    var isStreamRefused: Bool { isHelloOpen }

    /// How many of the frames the receiver has looked at, as far as it can be told.
    func seen(isRefusalAnswered: Bool) -> Int {
        // Where it did not close, it has taken all, and some of them wait.
        guard !isShut else { return frames.count }
        return min(frames.count, max(1, isRefusalAnswered ? answers : answers + 1))
    }

    /// Waits until one of the connections has something to do, or for a few milliseconds.
    static func wait(for lines: [AttackLine]) {
        var waited = lines.map { line in
            let events = line.hasOutput ? POLLIN | POLLOUT : POLLIN
            return pollfd(fd: line.descriptor, events: Int16(events), revents: 0)
        }
        poll(&waited, nfds_t(waited.count), 5)
    }

    private var hasOutput: Bool { written < output.count }

    /// Sends and receives what can be, without waiting.
    func work(silenceMax: Int64) {
        read()
        while !isOver, hasOutput {
            let count = output.withUnsafeBytes {
                Glibc.send(
                    descriptor,
                    $0.baseAddress.map { $0 + written },
                    $0.count - written,
                    Int32(MSG_NOSIGNAL)
                )
            }
            if count < 0 {
                // Not connected yet, or its buffer is full.
                if errno == EAGAIN || errno == ENOTCONN { break }
                // What the receiver has said last may still be there.
                read()
                isOver = true
                return
            }
            written += count
            lastActivity = monotonicMilliseconds()
        }
        guard !isOver else { return }
        let silence = monotonicMilliseconds() - lastActivity
        if !hasOutput, !isHelloOpen, !isShut, frames[0].isUnfinished || silence > silenceMax {
            // The receiver reads all that was sent before it learns of the end.
            shutdown(descriptor, Int32(SHUT_WR))
            isShut = true
        } else if silence > 100 * silenceMax {
            isOver = true
        }
    }

    private func read() {
        var piece = [UInt8](repeating: 0, count: 1 << 16)
        while !isOver {
            let count = recv(descriptor, &piece, piece.count, 0)
            if count < 0, errno == EAGAIN || errno == ENOTCONN { return }
            guard count > 0 else {
                isOver = true
                return
            }
            lastActivity = monotonicMilliseconds()
            take(piece[..<count])
        }
    }

    /// Counts answers: both protocols begin them with a size of four bytes.
    private func take(_ bytes: ArraySlice<UInt8>) {
        var bytes = bytes
        while !bytes.isEmpty {
            if missing > 0 {
                let count = min(missing, bytes.count)
                missing -= count
                bytes = bytes.dropFirst(count)
            } else {
                head.append(bytes.removeFirst())
                guard head.count == 4 else { continue }
                missing = head.reduce(0) { $0 << 8 | Int($1) }
                head = []
            }
            if missing == 0, head.isEmpty { answered() }
        }
    }

    private func answered() {
        answers += 1
        if isHelloOpen {
            isHelloOpen = false
            answers = 0
            output = frames.flatMap(\.bytes)
            written = 0
        } else if answers == frames.count {
            isOver = true
        }
    }
}
