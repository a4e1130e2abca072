import Cryptography
import NIOCore

/// An event that a daemon has logged, or many of one kind that came close together.
public struct LoggedEvent: Equatable, Sendable {
    /// The daemon, such as `broker 2`.
    public var source = ""
    /// Tells one process of that daemon from the next.
    public var run: Int64 = 0
    /// The event's `MESSAGE_ID`.
    public var messageID = ""
    /// When the first one was logged; milliseconds since 1970.
    public var time: Int64 = 0
    /// When the last one was logged.
    public var lastTime: Int64 = 0
    /// How many there were.
    public var count: Int32 = 1
    /// syslog's number: 6 info, 4 warning, 3 error.
    public var priority: Int8 = 6
    /// The first one's line; of a long one the beginning.
    public var text = ""
    /// The topic that all of them are about; empty if there is none.
    public var topic = ""
    /// The other daemon that it is about, such as a former leader; may be empty.
    public var peer = ""
    /// The line's `MARTLET_REASON`; may be empty.
    public var reason = ""

    /// An event without any content.
    public init() {}

    /// Whether both tell of the same, so that one line can count them.
    public func isLike(_ other: LoggedEvent) -> Bool {
        messageID == other.messageID && peer == other.peer && reason == other.reason
    }

    /// Counts other events in.
    public mutating func add(_ other: LoggedEvent) {
        count = Int32(clamping: Int(count) + Int(other.count))
        lastTime = max(lastTime, other.lastTime)
        priority = min(priority, other.priority)
        if topic != other.topic { topic = "" }
    }
}

extension LoggedEvent {
    /// The texts with the most bytes of each; with them an event fits its slot of 1 KiB on disk.
    private static var texts: [(WritableKeyPath<LoggedEvent, String>, Int)] {
        [
            (\.source, 32), (\.messageID, 32), (\.text, 480), (\.topic, 249), (\.peer, 80),
            (\.reason, 32),
        ]
    }

    /// Cuts texts that are too long.
    mutating func cut() {
        for (path, bytesMax) in Self.texts where self[keyPath: path].utf8.count > bytesMax {
            // A character that is cut in two becomes one of three bytes.
            let kept = self[keyPath: path].utf8.prefix(bytesMax - 5)
            self[keyPath: path] = String(decoding: kept, as: UTF8.self) + "..."
        }
    }

    func write(to buffer: inout ByteBuffer) {
        buffer.writeMultipleIntegers(run, time, lastTime, count, priority)
        for (path, _) in Self.texts {
            buffer.writeInteger(UInt16(clamping: self[keyPath: path].utf8.count))
            buffer.writeString(self[keyPath: path])
        }
    }

    /// Reads what `write` wrote; nil if it is something else.
    init?(reading buffer: inout ByteBuffer) {
        guard let numbers = buffer.readMultipleIntegers(as: (Int64, Int64, Int64, Int32, Int8).self)
        else { return nil }
        (run, time, lastTime, count, priority) = numbers
        guard time >= 0, lastTime >= time, count > 0 else { return nil }
        for (path, _) in Self.texts {
            guard let length = buffer.readInteger(as: UInt16.self),
                let text = buffer.readString(length: Int(length))
            else { return nil }
            self[keyPath: path] = text
        }
        cut()
    }

    /// The event for another daemon.
    var base64: String {
        var buffer = ByteBuffer()
        write(to: &buffer)
        return Base64.standard.encode(Array(buffer.readableBytesView))
    }

    init?(base64: String) {
        var buffer = ByteBuffer(bytes: Base64.standard.decode(base64) ?? [])
        self.init(reading: &buffer)
    }
}
