import ClusterView
import KafkaClient
import NIOCore
import RecordBatch
import Testing

@testable import ConsolePage

@Suite struct MessageReaderTests {
    /// Three partitions of batches with three records each; times go up through all of them.
    private struct Topic {
        var batches: [Int32: [(base: Int64, bytes: [UInt8])]] = [:]
        var all: [String] = []
        static let end: Int64 = 600

        init() {
            for base in stride(from: Int64(0), to: Self.end, by: 3) {
                // Compaction has left little of the middle.
                guard base < 30 || base >= 570 || base == 300 else { continue }
                for partition in Int32(0)..<3 {
                    var builder = RecordBatchBuilder()
                    for offset in base..<base + 3 {
                        all.append("p\(partition) o\(offset);")
                        let value = Array(all[all.count - 1].utf8)
                        builder.append(key: nil, value: value, timestamp: Int64(all.count))
                    }
                    var bytes = builder.build()
                    bytes.replaceSubrange(
                        0..<8,
                        with: withUnsafeBytes(of: base.bigEndian, Array.init)
                    )
                    batches[partition, default: []].append((base, bytes))
                }
            }
        }

        /// Answers with `count` batches of each partition at most.
        func fetch(_ starts: [(PartitionName, Int64)], count: Int) -> ClusterClient.Peeked {
            var found: ClusterClient.Peeked = [:]
            for (name, start) in starts {
                let own = batches[name.partition, default: []].filter { $0.base + 3 > start }
                found[name] = .success(
                    own.prefix(count).compactMap {
                        try? FetchedBatch($0.bytes, of: name, from: start)
                    }
                )
            }
            return found
        }

        /// Reads page after page, as a visitor would.
        func pages(
            isBackwards: Bool,
            count: Int,
            search: String = "",
            bytes: Int = 1 << 20
        ) async throws -> [String] {
            var rests = (0..<3).map { (PartitionName("t", $0), 0..<Self.end) }
            var texts: [String] = []
            for _ in 0..<1_000 where rests.contains(where: { !$0.1.isEmpty }) {
                var reader = MessageReader(
                    rests.map(MessageReader.Lane.init),
                    isBackwards: isBackwards,
                    limit: 7,
                    search: TextSearch(search)
                )
                (reader.bytesLeft, reader.deadline) = (bytes, .now + .seconds(600))
                let page = await reader.read { fetch($0, count: count) }
                #expect(page.count <= 7)
                texts += page.compactMap { $0.value?.text }
                rests = reader.lanes.map { ($0.name, $0.rest) }
            }
            #expect(rests.allSatisfy { $0.1.isEmpty }, "the pages never end")
            return texts
        }
    }

    @Test func `partitions without a leader are named or counted`() {
        #expect(MessageQuery.gaps(ofSilent: []).isEmpty)
        #expect(
            MessageQuery.gaps(ofSilent: [0, 1, 2, 7]).last == "No leader answers for partition 7"
        )
        let many = MessageQuery.gaps(ofSilent: Array(0..<9))
        #expect(many.count == 4)
        #expect(many.last == "No leader answers for 6 more partitions")
    }

    @Test(arguments: [false, true], [1, 2, 100])
    func `pages hold each message once, in the order of time`(isBackwards: Bool, count: Int)
        async throws
    {
        let topic = Topic()
        let read = try await topic.pages(isBackwards: isBackwards, count: count)
        #expect(read == (isBackwards ? topic.all.reversed() : topic.all))
    }

    @Test(arguments: [false, true], [1, 100])
    func `a search that may read little at a time finds all in the end`(
        isBackwards: Bool,
        count: Int
    ) async throws {
        let topic = Topic()
        let read = try await topic.pages(
            isBackwards: isBackwards,
            count: count,
            search: "1 O5",
            bytes: 1
        )
        #expect(read.sorted() == topic.all.filter { $0.contains("1 o5") }.sorted())
    }

    @Test func `a partition that cannot be read is named, and keeps its place`() async {
        let lane = MessageReader.Lane(PartitionName("t", 4), 0..<9)
        var reader = MessageReader([lane], isBackwards: true, limit: 5, search: nil)
        #expect(await reader.read { _ in [lane.name: .failure(.closed)] }.isEmpty)
        #expect(reader.gaps == ["Partition 4 cannot be read: the client was closed"])
        #expect(reader.lanes[0].rest == 0..<9)
    }

    @Test func `texts are cut between letters, and other bytes are no text`() {
        let cut = ShownBytes(Array("aä€".utf8), limit: 5)
        #expect(cut.text == "aä" && cut.isCut && cut.size == 6)
        #expect(ShownBytes([0xFF, 0xFE], limit: 5).base64 == "//4=")
        #expect(ShownBytes([0, 65], limit: 5).text == nil)
        #expect(ShownBytes([], limit: 5).text == "")
    }

    @Test func `a search goes on in the middle of what has fitted so far`() throws {
        let search = try #require(TextSearch("abAC"))
        #expect(search.isIn(Array("aABabac".utf8)))
        #expect(!search.isIn(Array("abab ac".utf8)))
    }
}
