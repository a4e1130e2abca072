import ClusterHarness
import Foundation
import KafkaProtocol
import NIOCore
import Testing

/// Random messages in every version: our codecs and kio must read and write them alike.
///
/// - Source: oracle.py, which draws the messages and reads ours with kio.
@Suite(
    .serialized,
    .enabled(
        if: Places.setting("MARTLET_ALL") == "1",
        "needs MARTLET_ALL=1 and .ci/install --all"
    )
)
struct OracleTests {
    /// How many messages each version has, from each side.
    private static let count = Places.count("MARTLET_MESSAGES", default: 1000)
    /// All messages depend on it.
    private static let seed = Places.count("MARTLET_SEED", default: 1)

    /// The messages of Martlet's own APIs, which kio lacks.
    private static let own: [String] = ((try? GoldenFile())?.messages ?? [])
        .filter { ($0.key ?? 0) >= KafkaVersions.firstExtension }.map(\.name)

    /// The records of coordinators, which kio lacks, too.
    private static let records: Set<String> = [
        "OffsetCommitKey", "OffsetCommitValue", "GroupMetadataKey", "GroupMetadataValue",
        "TransactionLogKey", "TransactionLogValue",
        "ConsumerGroupMetadataValue",
        "ConsumerGroupMemberMetadataValue",
        "ConsumerGroupTargetAssignmentMetadataValue",
        "ConsumerGroupTargetAssignmentMemberValue",
        "ConsumerGroupCurrentMemberAssignmentValue",
        "ConsumerGroupRegularExpressionValue",
        "ShareGroupMetadataValue",
        "ShareGroupMemberMetadataValue",
        "ShareGroupCurrentMemberAssignmentValue",
        "ShareGroupStatePartitionMetadataValue",
    ]

    static let names = Set(GoldenTests.types.keys).subtracting(own).subtracting(records).sorted()

    @Test(arguments: names)
    func `kio's messages are written back the same here, and ours by kio`(
        _ name: String
    ) async throws {
        let type = try #require(GoldenTests.types[name])
        // kio lacks the versions that Kafka 4.0 has dropped.
        let key = try GoldenFile().messages.first { $0.name == name }?.key
        let oldest = key.flatMap { ApiKey(rawValue: $0) }.flatMap { KafkaVersions.oldestSent($0) }
        let expected = Self.count * type.versions.count { $0 >= oldest ?? 0 }
        let folder = try Places.makeDirectory("oracle")
        defer { Places.remove(folder) }
        _ = try await Self.oracle(["draw", name, "\(Self.count)", "\(Self.seed)", folder], folder)

        let theirs = try Self.messages(in: "\(folder)/kio")
        #expect(theirs.count == expected)
        for message in theirs {
            let copy = try message.writtenBack(as: type)
            guard copy == message.bytes else {
                throw HarnessError(
                    "\(message) is written back as \(copy.hexDump(format: .compact))"
                )
            }
        }

        var ours = ByteBuffer()
        for message in try Self.messages(in: "\(folder)/own") {
            let copy = try message.writtenBack(as: type)
            ours.writeInteger(message.version)
            ours.writeInteger(Int32(copy.readableBytes))
            ours.writeImmutableBuffer(copy)
        }
        let file = "\(folder)/written"
        try Data(ours.readableBytesView).write(to: URL(fileURLWithPath: file))
        #expect(try await Self.oracle(["check", name, file], folder) == "\(expected)\n")
    }

    /// Runs oracle.py to its end and gives what it has printed.
    private static func oracle(_ arguments: [String], _ folder: String) async throws -> String {
        let script = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
            .appendingPathComponent("oracle.py").path
        let result = try await runCommand(
            Places.python,
            [script] + arguments,
            in: folder,
            within: .seconds(600)
        )
        guard result.isSuccess else { throw HarnessError(result.report) }
        return result.output
    }

    /// The messages of a file, whose form oracle.py describes.
    private static func messages(in file: String) throws -> [DrawnMessage] {
        var rest = ByteBuffer(bytes: readBytes(file, from: 0))
        var messages: [DrawnMessage] = []
        while let version = rest.readInteger(as: Int16.self) {
            guard let length = rest.readInteger(as: Int32.self),
                let bytes = rest.readSlice(length: Int(length))
            else { throw HarnessError("\(file) ends within a message") }
            messages.append(DrawnMessage(version: version, bytes: bytes))
        }
        return messages
    }
}

/// The body of a random message.
private struct DrawnMessage: CustomStringConvertible {
    let version: Int16
    let bytes: ByteBuffer

    var description: String { "version \(version) \(bytes.hexDump(format: .compact))" }

    /// Reads it to its end, and writes what was read.
    func writtenBack(as type: any KafkaMessage.Type) throws -> ByteBuffer {
        var reader = KafkaReader(bytes)
        var writer = KafkaWriter()
        do {
            let message = try type.init(reading: &reader, version: version)
            try reader.expectEnd()
            message.write(to: &writer, version: version)
        } catch {
            throw HarnessError("\(self) is refused: \(error), \(reader.bytesLeft) bytes left")
        }
        return writer.buffer
    }
}
