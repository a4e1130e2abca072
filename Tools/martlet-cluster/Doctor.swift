import ArgumentParser
import ClusterView
import Glibc
import JournalHistory
import KafkaClient
import Metadata
import Model
import ToolSupport

struct Doctor: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "doctor",
        abstract: "Says what is wrong, since when, and what to do.",
        usage: "martlet cluster doctor [<option> ...]",
        discussion: """
            What is wrong is asked of the brokers; since when, of journals: this machine's, with \
            those that systemd-journal-remote has gathered here, or those of the machines that \
            --host names. Ends as `martlet cluster health` does, but also calls the \
            cluster degraded if a broker does not know a partition's leader, or if another \
            cluster answers at one of the addresses.

            It also names consumer groups that are beyond the end of a partition, and so may skip \
            records. It warns 30 days before a daemon's certificate ends, and of settings that \
            should be the same on all brokers, or on all controllers, and are not. None of this \
            makes the cluster less healthy.
            """
    )

    @Option(help: ArgumentHelp("Read the journal of a machine by ssh; may be repeated."))
    var host: [String] = []

    @Option(
        parsing: .unconditional,
        help: ArgumentHelp("How far to look back in journals.", valueName: "time")
    )
    var since = "-7d"

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        for host in host where host.hasPrefix("-") || host.isEmpty {
            throw ValidationError("'\(host)' is no machine")
        }
    }

    func perform() async throws {
        let given = try cluster.addresses()
        let (report, found) = try await cluster.withClient("martlet-cluster") { client in
            var report = try await ClusterReport.read(client)
            let ofGroups = await Self.groupsAhead(report, client)
            let ending = await Self.endingCertificates(report, client)
            let unknown = await client.unknownLeaders(at: report.cluster.brokers)
            let configs = await client.brokerConfigs(at: report.cluster.brokers)
            var warnings: [Finding] = ofGroups + ending + Finding.differingSettings(configs)
            warnings += Finding.differingSettings(of: try? report.controllers.get())
            let away = report.brokersAway
            let addresses = report.addresses.filter { away.contains($0.key) }
            let signs = await client.signsOfLife(of: addresses)
            // Only brokers that have just answered are asked: the others would cost time.
            var running = addresses.filter { signs[$0.key] == SignOfLife.cutOff }
            for broker in report.cluster.brokers { running[broker.id] = broker.address }
            let features = await client.features(of: running)
            report.noteReleases(features)
            let all = Finding.all(report) + Finding.unknownLeaders(unknown) + warnings
            report.unknownLeaders = unknown
            let untried = Set(given).union(report.addresses.values).subtracting(addresses.values)
            report.otherClusters = await client.otherClusters(trying: Array(untried))
            let isLed = (try? report.controllers.get()) != nil
            return (report, Finding.correcting(all, by: signs, isLed: isLed))
        }
        var findings = Finding.otherClusters(report) + found
        for place in findings.indices {
            findings[place].advice = AdvisedCommands.naming(in: findings[place].advice)
        }
        if findings.contains(where: { $0.problem != nil }) {
            let history = ProblemHistory(entries(), cluster: report.cluster.clusterID)
            for place in findings.indices {
                let entry = findings[place].problem.flatMap { history.beginning(of: $0) }
                findings[place].since = entry.map { JournalClock.full($0.time) }
                findings[place].sinceTime = entry.map { $0.time / 1_000 }
            }
        }
        if output.isJSON(cluster) {
            try Terminal.put(json: DoctorJSON(health: HealthJSON(report), findings: findings))
        } else {
            show(report, findings)
        }
        let health = report.health
        guard !health.isWell else { return }
        throw ExitCode((health.isServing ? ToolStatus.refused : .down).rawValue)
    }

    /// The rest is judged also if groups cannot be asked.
    private static func groupsAhead(
        _ report: ClusterReport,
        _ client: ClusterClient
    ) async -> [Finding] {
        // Without any leader no log tells its end, and brokers that are gone would cost time.
        let health = report.health
        guard health.withoutLeader < health.partitions else { return [] }
        do {
            let found = try await Finding.groupsAhead(in: report.cluster, client)
            if found.mayLackSome {
                Terminal.say("martlet cluster doctor: not all consumer groups can be asked")
            }
            return found.findings
        } catch {
            Terminal.say("martlet cluster doctor: consumer groups were not looked at: \(error)")
            return []
        }
    }

    private static func endingCertificates(
        _ report: ClusterReport,
        _ client: ClusterClient
    ) async -> [Finding] {
        // Daemons that are gone would cost time, when there are more urgent things to say.
        guard case .success = report.controllers else { return [] }
        let answering = Set(report.cluster.brokers.map(\.id))
        let addresses = report.addresses.filter { answering.contains($0.key) }
        let all = await client.certificates(of: addresses)
        return Finding.endingCertificates(of: all, now: Int64(time(nil)))
    }

    private func show(_ report: ClusterReport, _ findings: [Finding]) {
        print(report.verdict)
        for finding in findings {
            print("\n\(printable(finding.what))")
            if let since = finding.since { print("  since  \(since)") }
            print("  do     \(printable(finding.advice))")
        }
        if findings.contains(where: { $0.problem != nil && $0.since == nil }), host.isEmpty {
            print("\nSince when: other machines' journals may tell (--host).")
        }
    }

    /// What journals tell; one that cannot be read is told of and left out.
    private func entries() -> [JournalEntry] {
        var entries: [JournalEntry] = []
        for source in JournalSource.all(ofHosts: host, since: since) {
            do {
                try source.read { entries.append($0) }
            } catch {
                let reason = (error as? ToolFailure)?.message ?? "\(error)"
                Terminal.say("martlet cluster doctor: \(reason)")
            }
        }
        return entries
    }
}

/// What `doctor --json` prints; the names of the fields are an interface.
private struct DoctorJSON: Encodable {
    var health: HealthJSON
    var findings: [Finding]
}
