import ArgumentParser
import KafkaClient
import Model
import ToolSupport

struct Scrub: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "scrub",
        abstract: "Has brokers verify what they have of a topic on disk, now.",
        usage: "martlet log scrub <topic> [<option> ...]",
        discussion: """
            Each broker reads its copies from the disk and holds them against their \
            checksums, as it does by itself once in scrub_period_hours. What is damaged \
            is fetched from another broker. Ends with 1 when something is still damaged, \
            or a copy was not verified. A copy that is behind or still being filled is verified \
            only as far as it goes, so that ends with 1, too; `martlet cluster health` tells when \
            it has caught up. It counts as behind only once it lacks what is 30 seconds old.
            """
    )

    @Argument(help: "The topic's name.")
    var topic: String

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        guard TopicName(topic) != nil else { throw ValidationError("'\(topic)' names no topic") }
    }

    /// One broker and what it says of its copies.
    private struct Host {
        let id: Int32
        /// nil if it is away, or has failed to answer once.
        var address: Address?
        var copies: [ScrubbedCopy] = []

        func has(_ property: (ScrubbedCopy) -> Bool) -> Bool {
            address != nil && copies.contains(where: property)
        }
    }

    func perform() async throws {
        try await cluster.withLedClient("martlet-log", leadersOf: [topic]) { client in
            // Only a partition's leader knows which copies are in sync: others hear of it later.
            let known = try await client.describeByLeaders(topics: [topic])[0]
            let brokers = try await client.describe(topics: [topic]).brokers
            var hosts = Set(known.partitions.flatMap(\.replicas)).sorted().map { id in
                Host(id: id, address: brokers.first { $0.id == id }?.address)
            }
            await ask(&hosts, begins: true, client)
            while hosts.contains(where: { $0.has(\.isUnderWay) }) {
                showProgress(hosts)
                try await Task.sleep(for: .milliseconds(500))
                await ask(&hosts, begins: false, client)
            }
            var waits = Int(repairSeconds(of: known).rounded(.up)) * 2
            while waits > 0, hosts.contains(where: { $0.has(\.isDamaged) }) {
                try await Task.sleep(for: .milliseconds(500))
                await ask(&hosts, begins: false, client)
                waits -= 1
            }
            if Terminal.isWatched { Terminal.write("\r\u{1b}[K", to: 2) }
            guard try show(hosts, of: known) else { throw ExitCode(ToolStatus.refused.rawValue) }
        }
    }

    /// How long to wait while what was found is fetched from other copies.
    private func repairSeconds(of known: TopicDescription) -> Double {
        let hasOthers = known.partitions.contains { $0.replicas.count > 1 }
        // An only copy counts as damaged for a moment after a repair that came before a move.
        return hasOthers ? cluster.timeout : min(cluster.timeout, 3)
    }

    private func ask(_ hosts: inout [Host], begins: Bool, _ client: ClusterClient) async {
        for place in hosts.indices {
            guard let address = hosts[place].address else { continue }
            do throws(KafkaClientError) {
                hosts[place].copies = try await client.scrub(
                    topic: topic,
                    at: address,
                    begins: begins
                )
            } catch {
                Terminal.say("martlet log scrub: broker \(hosts[place].id): \(error)")
                hosts[place].address = nil
            }
        }
    }

    private func showProgress(_ hosts: [Host]) {
        guard Terminal.isWatched else { return }
        let copies = hosts.flatMap(\.copies)
        let read = copies.reduce(0) { $0 + Int($1.bytesRead) }
        let total = copies.reduce(0) { $0 + Int(max($1.bytesRead, $1.bytesTotal)) }
        Terminal.write("\r\u{1b}[K\(Words.bytes(read)) of \(Words.bytes(total)) verified", to: 2)
    }

    /// The same as ``show(_:of:)``, for programs.
    private func showJSON(_ hosts: [Host], of known: TopicDescription) throws -> Bool {
        var copies: [CopyJSON] = []
        for partition in known.partitions {
            for host in hosts where partition.replicas.contains(host.id) {
                let copy = host.copies.first { $0.partition == partition.id && !$0.isUnderWay }
                copies.append(
                    CopyJSON(
                        partition: partition.id,
                        broker: host.id,
                        isVerified: copy != nil,
                        isDamaged: copy?.isDamaged ?? false,
                        isInSync: partition.inSync.contains(host.id),
                        bytes: copy.map { Int64($0.bytesRead) },
                        findings: copy?.findings ?? []
                    )
                )
            }
        }
        try Terminal.put(json: copies)
        return copies.allSatisfy { $0.isVerified && !$0.isDamaged && $0.isInSync }
    }

    private static func state(of copy: ScrubbedCopy, on broker: Int32, inSync: [Int32]) -> String {
        if copy.isDamaged { return "DAMAGED" }
        if inSync.isEmpty { return "undamaged, but may be behind: no leader answers" }
        return inSync.contains(broker) ? "whole" : "undamaged, but was behind"
    }

    /// Prints what became of each copy; false if not all of them are whole.
    private func show(_ hosts: [Host], of known: TopicDescription) throws -> Bool {
        if output.isJSON(cluster) { return try showJSON(hosts, of: known) }
        let heads = ["partition", "broker", "read", "found", "state"]
        var table = TextTable(heads, rightAligned: [2, 3])
        var isWhole = true
        for partition in known.partitions {
            for host in hosts where partition.replicas.contains(host.id) {
                var row = ["\(topic)/\(partition.id)", "\(host.id)"]
                let copy = host.copies.first { $0.partition == partition.id }
                if let copy, !copy.isUnderWay {
                    row += [Words.bytes(Int(copy.bytesRead)), "\(copy.findingCount)"]
                    row.append(Self.state(of: copy, on: host.id, inSync: partition.inSync))
                    if copy.isDamaged || !partition.inSync.contains(host.id) { isWhole = false }
                } else {
                    let reason = host.address == nil ? ": the broker is away or has failed" : ""
                    row += ["-", "-", "not verified" + reason]
                    isWhole = false
                }
                table.add(row)
            }
        }
        print(table.text, terminator: "")
        for host in hosts {
            for finding in host.copies.flatMap(\.findings) {
                print("  broker \(host.id): \(printable(finding))")
            }
        }
        return isWhole
    }
}

/// What `--json` prints of a copy; the names of the fields are an interface.
private struct CopyJSON: Encodable {
    var partition: Int32
    var broker: Int32
    var isVerified: Bool
    var isDamaged: Bool
    /// Whether its leader called it up to date when the scrub began.
    var isInSync: Bool
    /// How much was read; left out for one that was not verified.
    var bytes: Int64?
    var findings: [String]
}
