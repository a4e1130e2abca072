import Glibc
import KafkaClient

/// Reads stdin and gives it as records, as many at a time as one read brought.
struct LineSource {
    typealias Maker = (ArraySlice<UInt8>, Int) -> OutgoingRecord

    /// How many lines were read.
    private(set) var lineNumber = 0
    /// Why the input could not be read to its end; nil if it could.
    private(set) var failure: String?
    private var rest: [UInt8] = []
    private var isAtEnd = false
    private let makeRecord: Maker

    init(makeRecord: @escaping Maker) { self.makeRecord = makeRecord }

    /// The records of the next lines; nil at the end of the input.
    mutating func next() -> [OutgoingRecord]? {
        var buffer = [UInt8](repeating: 0, count: 256 << 10)
        while !isAtEnd {
            let count = read(STDIN_FILENO, &buffer, buffer.count)
            if count < 0, errno == EINTR { continue }
            if count < 0, errno == EAGAIN {
                // Whoever shares the descriptor has made it non-blocking.
                var input = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
                poll(&input, 1, -1)
                continue
            }
            // A line that was broken off is no record.
            if count < 0 { (failure, rest) = (String(cString: strerror(errno)), []) }
            guard count > 0 else {
                isAtEnd = true
                break
            }
            rest += buffer[..<count]
            let records = takeLines(newCount: count)
            if !records.isEmpty { return records }
        }
        guard !rest.isEmpty else { return nil }
        let last = rest
        rest = []
        lineNumber += 1
        return [makeRecord(last[...], lineNumber)]
    }

    /// Only the bytes that are new are searched: a long line comes in many pieces.
    private mutating func takeLines(newCount: Int) -> [OutgoingRecord] {
        var records: [OutgoingRecord] = []
        var start = 0
        let new = rest.count - newCount
        while let end = rest[max(start, new)...].firstIndex(of: UInt8(ascii: "\n")) {
            lineNumber += 1
            records.append(makeRecord(rest[start..<end], lineNumber))
            start = end + 1
        }
        rest.removeFirst(start)
        return records
    }
}
