import Captures
import InterBrokerProtocol
import Model
import NIOCore
import TestBuild
import Testing

/// Texts that a decoder must survive, whoever sends them.
@Suite struct HostileJSONTests {
    private func decode(_ text: [UInt8]) throws(InterBrokerCodingError) -> RequestHeader {
        try InterBrokerJSON.header(of: ByteBuffer(bytes: text))
    }

    private func error(_ text: String) -> InterBrokerCodingError? {
        do throws(InterBrokerCodingError) {
            _ = try decode(Array(text.utf8))
            return nil
        } catch {
            return error
        }
    }

    @Test func `a text that nests too deep is refused before it is decoded`() {
        for opening in ["[", "{\"a\":", " [ ", "[{\"a\":"] {
            // The toolchain's decoder ends the process at 513 open brackets and nothing behind.
            for count in [65, 512, 513, 514, 1_000_000] {
                let text = String(repeating: opening, count: count)
                #expect(error(text) == .refused(.tooDeep), "\(opening) \(count) times")
            }
        }
        #expect(error(String(repeating: "[", count: 64)) == .notJSON)
    }

    @Test func `brackets in strings do not count, however they are quoted`() throws {
        let brackets = String(repeating: "[{", count: 1_000)
        for value in [brackets, "\\\"" + brackets, brackets + "\\\\"] {
            #expect(error(#"{"x":"\#(value)"}"#) == .missingField("cluster_id"))
        }
        // A quote that is closed again hides nothing.
        #expect(error(#"["\\","# + brackets) == .refused(.tooDeep))
    }

    @Test func `a long row of combining marks is refused before it is decoded`() {
        for mark in ["\u{301}", "\u{F73}", "\\u0316", "\\ud834\\udd65"] {
            let row = String(repeating: mark, count: 129)
            #expect(error(#"{"a\#(row)":1}"#) == .tooManyMarks)
            #expect(error(#"{"cluster_id":"","sender_role":"b\#(row)"}"#) == .tooManyMarks)
        }
    }

    @Test func `long texts without such a row are decoded`() {
        let longest = "a" + String(repeating: "\u{301}", count: 128)
        for part in [longest, "\u{4E2D}", "\\u0001", "\\\\u0301", "\\n"] {
            let value = String(repeating: part, count: 200)
            #expect(error(#"{"x":"\#(value)"}"#) == .missingField("cluster_id"))
        }
    }

    @Test func `another encoding hides no brackets`() {
        // In UTF-16, U+2200 has the byte of a quote, behind which brackets would not be counted.
        let text = "[\"\u{2200}\"," + String(repeating: "[", count: 513 - 1)
        let bytes = text.utf16.flatMap { [UInt8(truncatingIfNeeded: $0), UInt8($0 >> 8)] }
        for mark in [[], [0xff, 0xfe]] as [[UInt8]] {
            #expect(throws: InterBrokerCodingError.refused(.notUTF8)) { try decode(mark + bytes) }
        }
    }

    @Test func `many damaged requests are survived`() throws {
        var random = Drawn(state: 8)
        var texts: [[UInt8]] = []
        for sample in Samples.all { texts.append(try text(sample)) }
        let pieces = [
            "[", "{", "]", "}", "\"", "\\", "\\u", "\\ud800", "1e999", "-", ":", ",", "0",
        ]
        .map { Array($0.utf8) }
        for _ in 0..<(TestSize.isQuick ? 10_000 : 100_000) {
            var bytes = texts.randomElement(using: &random) ?? []
            for _ in 0..<Int.random(in: 1...4, using: &random) {
                let place = Int.random(in: 0..<bytes.count, using: &random)
                switch Int.random(in: 0..<4, using: &random) {
                case 0: bytes[place] = UInt8.random(in: 0...255, using: &random)
                case 1: bytes.removeSubrange(place...)
                case 2: bytes.remove(at: place)
                default:
                    let piece = pieces.randomElement(using: &random) ?? []
                    let count =
                        Bool.random(using: &random) ? 1 : Int.random(in: 1...600, using: &random)
                    bytes.insert(contentsOf: (0..<count).flatMap { _ in piece }, at: place)
                }
                if bytes.isEmpty { break }
            }
            _ = try? decode(bytes)
            _ = try? InterBrokerJSON.decode(
                StartPartitionRaftGroupRequest.self,
                from: ByteBuffer(bytes: bytes)
            )
        }
    }

    private func text(_ body: some InterBrokerRequest) throws -> [UInt8] {
        let envelope = RequestEnvelope(header: Samples.header, body: body)
        return Array(try InterBrokerJSON.encode(envelope).readableBytesView)
    }
}

/// A generator that replays: SplitMix64.
private struct Drawn: RandomNumberGenerator {
    var state: UInt64

    mutating func next() -> UInt64 {
        state &+= 0x9e37_79b9_7f4a_7c15
        var mixed = state
        mixed = (mixed ^ (mixed >> 30)) &* 0xbf58_476d_1ce4_e5b9
        mixed = (mixed ^ (mixed >> 27)) &* 0x94d0_49bb_1331_11eb
        return mixed ^ (mixed >> 31)
    }
}
