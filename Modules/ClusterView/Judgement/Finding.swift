public import JournalHistory
public import KafkaClient
import Metadata
import Model
import Wording

/// One thing that is wrong with a cluster.
public struct Finding: Encodable, Equatable, Sendable {
    /// What is wrong, in a sentence.
    public var what: String
    /// What an operator does about it.
    public var advice: String
    /// What journals are asked for; nil if they would not know.
    public var problem: ProblemHistory.Problem?
    /// When it began, as a terminal shows it; only `martlet cluster doctor` says so.
    public var since: String?
    /// When it began, if that is known; milliseconds since 1970.
    public var sinceTime: Int64?

    enum CodingKeys: String, CodingKey { case what, advice, since, sinceTime }

    /// All that is wrong, the worst first.
    public static func all(_ report: ClusterReport) -> [Finding] {
        let worst: [Finding] =
            controllers(report) + brokersAway(report) + leaderless(report) + withoutRoom(report)
            + uncheckedRights(report) + waitingMoves(report) + waitingControllers(report)
        let urgent: [Finding] = outdated(report) + worst + waitingDecommissions(report)
        return urgent + disks(report) + troubles(report) + behind(report) + transactions(report)
            + deadLetters(report) + topics(report) + deadLetterTopics(report) + thin(report)
            + crowdedRacks(report)
    }

    /// Says which brokers only seem to be away, so that nobody gives their data up.
    ///
    /// Failures of TLS come first: they may be the cause of all other findings.
    ///
    /// - Parameter isLed: whether a controller leads. If not, nobody notes that a broker is back.
    public static func correcting(
        _ all: [Finding],
        by signs: [Int32: SignOfLife],
        isLed: Bool = true
    ) -> [Finding] {
        var (first, rest) = ([Finding](), all)
        for (broker, sign) in signs.sorted(by: { $0.key < $1.key }) {
            guard let place = rest.firstIndex(where: { $0.problem == .brokerAway(broker) })
            else { continue }
            switch sign {
            case .cutOff where !isLed:
                rest[place].what = "Broker \(broker) runs, but counts as away."
                rest[place].advice = """
                    If it has just come back, this ends when a controller leads. Otherwise look at \
                    the network to it. Do not replace it, and do not recover its partitions.
                    """
            case .cutOff:
                rest[place].what = "Broker \(broker) runs, but is cut off from the cluster."
                rest[place].advice = """
                    journalctl -u brokerd there says why. Look at the network and the \
                    certificates between it and the other daemons, and at the list of controllers \
                    in its settings. Do not replace it, and do not recover its partitions.
                    """
            case .failingTLS(let reason):
                let what = "Broker \(broker) is reached, but TLS with it fails: \(reason)."
                let advice = """
                    Look at its certificates (martlet cert status), install right ones and reload \
                    it. Until then its copies count as missing, and partitions that it leads as \
                    without a leader: do not recover them, and do not replace it.
                    """
                rest.remove(at: place)
                first.append(Finding(what: what, advice: advice))
            }
        }
        return first + rest
    }

    /// Brokers that let everybody do everything, while others do not.
    ///
    /// The cluster stays healthy: operators wait for that while they switch rights on.
    private static func uncheckedRights(_ report: ClusterReport) -> [Finding] {
        let brokers = report.cluster.brokers
        let unchecked: [Int32] = brokers.filter { $0.condition?.checksRights == false }.map(\.id)
        guard !unchecked.isEmpty, brokers.contains(where: { $0.condition?.checksRights == true })
        else { return [] }
        let finding = Finding(
            what: """
                Rights are not checked on broker \(Words.list(unchecked)), unlike on the others: \
                clients there may do everything, even change users and rights.
                """,
            advice: """
                Set authorization and super_users there as on the others, and restart brokerd. \
                martlet audit shows what was changed meanwhile.
                """
        )
        return [finding]
    }

    /// What daemons say in their own words.
    static func troubles(_ report: ClusterReport) -> [Finding] {
        let ofMachines = ((try? report.controllers.get())?.troubles ?? []).map { trouble in
            let sentence = trouble.what.prefix(1).uppercased() + String(trouble.what.dropFirst())
            return Finding(what: "\(sentence).", advice: trouble.advice)
        }
        let ofBrokers = report.cluster.brokers.flatMap { broker in
            report.troubles(of: broker).map {
                Finding(what: "Broker \(broker.id): \($0.what).", advice: $0.advice)
            }
        }
        return ofMachines + ofBrokers
    }

    private static func deadLetters(_ report: ClusterReport) -> [Finding] {
        let all = report.cluster.brokers.flatMap { $0.condition?.waitingDeadLetters ?? [] }
        return Dictionary(grouping: all, by: \.topic).sorted { $0.key < $1.key }.map {
            topic,
            parts in
            let count = parts.reduce(0) { $0 + $1.count }
            let what = "\(Words.count(count, "dead letter")) \(count == 1 ? "waits" : "wait")"
            let key = TopicConfig.martletDeadLetterTopic.name
            let alter =
                "martlet topic alter " + ShellWord.topic(topic, with: "--config \(key)=NAME")
            guard let target = parts[0].deadLetterTopic else {
                return Finding(
                    what: "\(what) in \(topic), which has no dead letter topic.",
                    advice: "Create one, and name it: \(alter)"
                )
            }
            return Finding(
                what: "\(what) in \(topic): its dead letter topic \(target) does not exist.",
                advice: "martlet topic create \(ShellWord.topic(target)); "
                    + "or name another one: \(alter)"
            )
        }
    }

    /// Dead letter topics that are named and do not exist, while no letter waits for them yet.
    private static func deadLetterTopics(_ report: ClusterReport) -> [Finding] {
        let waiting = report.cluster.brokers.flatMap { $0.condition?.waitingDeadLetters ?? [] }
        let topics = Set(report.cluster.topics.map(\.name))
        let quiet = topics.subtracting(waiting.map(\.topic))
        return report.deadLetterTopics.filter { quiet.contains($0) && !topics.contains($1) }
            .sorted { $0.key < $1.key }.map { topic, target in
                Finding(
                    what: "The dead letter topic of \(topic), \(target), does not exist: "
                        + "messages that are given up will wait for it.",
                    advice: "martlet topic create \(ShellWord.topic(target))"
                )
            }
    }

    private static func transactions(_ report: ClusterReport) -> [Finding] {
        report.cluster.brokers.flatMap { $0.condition?.hangingTransactions ?? [] }.map { found in
            let place = "\(found.partition.topic)/\(found.partition.partition)"
            // Any client can choose it, so it must not pass for a part of the advice.
            let id = found.transactionalID.map { String($0.unicodeScalars.prefix(255)) }
            let name = id.map { " with the transactional.id \($0.debugDescription)" } ?? ""
            return Finding(
                what: "Readers of committed records of \(place) wait at offset \(found.offset): "
                    + "nobody ends the transaction of producer \(found.producerID)\(name).",
                advice: "Bring back brokers that are away. If it stays: "
                    + "martlet txn abort \(ShellWord.partitionOption(place)) "
                    + "--start-offset \(found.offset)",
                problem: .hangingTransaction(
                    topic: found.partition.topic,
                    number: found.partition.partition
                )
            )
        }
    }

    /// That no controller leads, or else which ones are away.
    static func controllers(_ report: ClusterReport) -> [Finding] {
        let quorum: QuorumDescription
        switch report.controllers {
        case .failure(let error):
            return [
                Finding(
                    what: "No controller leads, so that nothing can be changed, and new producers "
                        + "may be refused: \(error)",
                    advice: "Start a majority of the controllers, with room on their disks; "
                        + "journalctl -u controllerd says more. If they run, look at the network "
                        + "to them, and ask through another broker. "
                        + "If most have lost their data for ever: "
                        + "martlet cluster recover-controllers --help"
                )
            ]
        case .success(let answer): quorum = answer
        }
        return quorum.controllers.filter { $0.isVoter && !$0.isActive }.map { away in
            Finding(
                what: "Controller \(away.id) is away, or runs without its data.",
                advice: "systemctl status controllerd there says which; start it if it does not "
                    + "run. If it knows no leader, look at the network and the certificates "
                    + "between it and the others. "
                    + "If it calls itself the leader, it may have begun a new cluster: see ADDING "
                    + "CONTROLLERS in martlet-operations(7). "
                    + "If it calls itself no member any more, it runs on data from before it was "
                    + "replaced: stop it, and start it with its newer data directory or, if that "
                    + "is lost, with an empty one. "
                    + "If its data are lost, and it is waiting to be added: "
                    + "martlet cluster replace-controller \(away.id)"
            )
        }
    }

    private static func brokersAway(_ report: ClusterReport) -> [Finding] {
        report.brokersAway.filter { report.outdatedBrokers[$0] == nil }.map { broker in
            let copies = report.cluster.topics.flatMap(\.partitions)
                .count { $0.replicas.contains(broker) }
            let address = report.addresses[broker].map { " (\($0))" } ?? ""
            guard !report.cluster.unreachedBrokers.contains(broker) else {
                return Finding(
                    what: "Broker \(broker)\(address) does not answer here, though the cluster "
                        + "hears it.",
                    advice: """
                        If it has just ended, look again in a few seconds. Otherwise it runs: do \
                        not replace it. Look at firewalls, its advertised address, its limit of \
                        connections, certificates and logins. martlet cluster brokers, with only \
                        its address as --bootstrap, shows the error. Until then its copies count \
                        as missing here.
                        """,
                    problem: .brokerAway(broker)
                )
            }
            // With fewer, its copies could not go anywhere else.
            let remove =
                report.cluster.brokers.count < ClusterReport.usualCopies
                    || report.leavingBrokers.contains(broker)
                ? "" : "; or, to go on without it: martlet cluster decommission \(broker)"
            return Finding(
                what: "Broker \(broker)\(address) is away, with copies of "
                    + "\(Words.count(copies, "partition")).",
                advice: "systemctl start brokerd there; journalctl -u brokerd says why it ended. "
                    + "If it is lost for ever: martlet cluster replace-broker \(broker)\(remove)",
                problem: .brokerAway(broker)
            )
        }
    }

    private static func leaderless(_ report: ClusterReport) -> [Finding] {
        report.leaderless.map { shortage in
            let old: [Int32] = shortage.brokers.filter { report.outdatedBrokers[$0] != nil }
            guard old.isEmpty else {
                return Finding(
                    what: "No leader serves clients: \(shortage.name).",
                    advice: "Do not recover anything: first upgrade broker \(Words.list(old)), "
                        + "which may have been elected without knowing the topic."
                )
            }
            let away = report.brokersAway.filter(shortage.brokers.contains)
            guard !away.contains(where: report.cluster.unreachedBrokers.contains) else {
                return Finding(
                    what: "No leader answers here: \(shortage.name).",
                    advice: "Other clients may still be served. Do not recover anything: see "
                        + "first to broker \(Words.list(away))."
                )
            }
            let back =
                away.isEmpty
                ? "A new topic or an election takes a few seconds: look again first. "
                    + "All of these brokers run: see that they reach each other's peer addresses, "
                    + "and that their journals tell of no slow syncs. "
                    + "If a broker lacks a disk or a partition's folder, put it back and restart "
                    + "the broker. A copy out of a backup may count as lost: see its journal. "
                : "Bring back broker \(Words.list(away)). "
            return Finding(
                what: "No leader, neither read nor written: \(shortage.name).",
                advice: "\(back)If most copies are lost for ever: "
                    + "martlet topic recover \(ShellWord.topic(shortage.topic)); "
                    + "if all are, add --empty",
                problem: .noLeader(topic: shortage.topic, number: shortage.partitions[0])
            )
        }
    }

    private static func withoutRoom(_ report: ClusterReport) -> [Finding] {
        let allAway = report.brokersAway
        return report.withoutRoom.map { shortage in
            let away = shortage.brokers.filter(allAway.contains)
            let full = shortage.brokers.filter { !away.contains($0) }
            let back = away.isEmpty ? "" : ", and bring back broker \(Words.list(away))"
            return Finding(
                what: "Too few copies with room, read but not written: \(shortage.name).",
                advice: "Make room on the disk of broker \(Words.list(full))\(back)."
            )
        }
    }

    /// Data directories that are missing or lack room, and damaged copies.
    static func disks(_ report: ClusterReport) -> [Finding] {
        report.cluster.brokers.flatMap { broker in
            var findings: [Finding] = []
            guard let condition = broker.condition else { return findings }
            for path in condition.missingDirectories {
                findings.append(
                    Finding(
                        what: "Broker \(broker.id) goes on without its data directory \(path).",
                        advice: "If its disk is not mounted, mount it. If a new disk is there: "
                            + "mkdir -p \(path) && touch \(path)/new-disk (as the user of "
                            + "brokerd). Then restart the broker. If that does not help, its "
                            + "journal names the cause. If the directory stays away for "
                            + "the controllers' missing_directory_wait_ms (10 minutes by default), "
                            + "its copies are filled again on other disks."
                    )
                )
            }
            var disks = ClusterReport.health(condition)
            disks.missingDirectories = []
            for remark in disks.diskRemarks {
                findings.append(
                    Finding(
                        what: "Broker \(broker.id): \(remark).",
                        advice: "Keep less (martlet topic alter NAME --config retention.ms=7d), "
                            + "move partitions away (martlet cluster reassign NAME/N --to "
                            + "BROKERS), or enlarge it. "
                            + "If df shows room, look at its inodes: df -i.",
                        problem: .disk(broker: broker.id)
                    )
                )
            }
            if condition.damagedCopies > 0 {
                let copies = Words.count(condition.damagedCopies, "copy", plural: "copies")
                findings.append(
                    Finding(
                        what: "Broker \(broker.id) has unreadable or damaged data in \(copies).",
                        advice: adviceOnDamage(of: broker.id, report),
                        problem: .damage(broker: broker.id)
                    )
                )
            }
            return findings
        }
    }

    /// Brokers tell only how many of their copies are damaged, and not which ones.
    ///
    /// Nor do they tell whether the disk has only refused a read.
    private static func adviceOnDamage(of broker: Int32, _ report: ClusterReport) -> String {
        let held = report.cluster.topics.flatMap(\.partitions).filter {
            $0.replicas.contains(broker)
        }
        let lacksLeader = held.contains { $0.leader < 0 }
        let damaged = report.cluster.brokers.filter { $0.condition?.damagedCopies ?? 0 > 0 }
        let mayShareDamage = damaged.contains { other in
            other.id != broker && held.contains { $0.replicas.contains(other.id) }
        }
        let promise =
            lacksLeader || mayShareDamage ? "may repair them" : "repair them by themselves"
        let compacted =
            mayShareDamage
            ? "If two copies of a compacted partition stay damaged and the third is whole, no "
                + "repair may come: do not trim or recover, but replace the two one at a time; "
                + "see \"If two copies\" in martlet-operations(7). Otherwise: " : ""
        let repair =
            held.contains { $0.inSync.contains { $0 != broker } }
            ? "Other copies \(promise). What no other copy has whole is lost"
            : "No other copy can repair them. If the journal says that a directory is missing, put "
                + "it back and restart the broker. Otherwise these records are lost"
        let whole =
            lacksLeader
            ? "That needs a leader: if all copies lack the same records and none leads, see "
                + "\"same records\" in martlet-operations(7). "
                + "If the journal names a .state file, put that back as it says, before all "
                + "else. If it names neither that nor offsets and the partition has no leader, "
                + "the copy is damaged as a whole: "
                + "save its folder, whose .log files hold the records, before martlet topic "
                + "recover; see martlet-operations(7). " : ""
        return """
            If the broker's journal says "unreadable" or "Input/output error", the records may be \
            whole: delete nothing, see to the disk, then restart the broker. The rest is about \
            damaged records. \(compacted)\
            \(repair), and readers and new copies stop there. If the broker's journal names \
            offsets, martlet topic trim deletes all records up to them; in __consumer_offsets and \
            __transaction_state it keeps all that is still known. \(whole)If it names only \
            a first state, no record is lost, and it says what to do. Look at the disk, \
            too: dmesg; smartctl -a
            """
    }

    /// Copies that are behind although their brokers answer; others are those brokers' matter.
    private static func behind(_ report: ClusterReport) -> [Finding] {
        let away = report.brokersAway
        let moves = Dictionary(grouping: report.moves, by: \.partition.topic)
        return report.underReplicated.compactMap { shortage in
            let behind = shortage.brokers.filter { !away.contains($0) }
            guard !behind.isEmpty else { return nil }
            // To clients a new copy that has all records and no vote looks like one that lags.
            let numbers = Set(shortage.partitions)
            let moving = (moves[shortage.topic] ?? []).filter {
                numbers.contains($0.partition.partition)
            }
            let awaited = away.filter { broker in
                moving.contains { $0.replicas.contains(broker) && !$0.removing.contains(broker) }
            }
            guard awaited.isEmpty else {
                return Finding(
                    what: "Copies on broker \(Words.list(behind)) are behind, or wait for broker "
                        + "\(Words.list(awaited)): \(shortage.name).",
                    advice: """
                        If they are behind, look at the disk and network of these brokers. The new \
                        copies of a partition get their votes together, and do not count until \
                        then. Bring back broker \(Words.list(awaited)), with an empty disk if its \
                        own is lost; or name brokers that run: martlet cluster reassign \
                        \(ShellWord.topic(shortage.topic, with: "--to BROKERS"))
                        """
                )
            }
            let full = report.cluster.brokers.filter { $0.condition?.diskState == 2 }.map(\.id)
                .filter { behind.contains($0) }
            let cutOff: [Int32] = report.cluster.brokers
                .filter { $0.condition?.lacksControllers == true && behind.contains($0.id) }
                .map(\.id)
            var remedy = "They catch up by themselves after a restart."
            if !full.isEmpty {
                remedy = "Make room on the disk of broker \(Words.list(full)); then they catch up."
            } else if !cutOff.isEmpty {
                remedy =
                    "New copies are made only when broker \(Words.list(cutOff)) hears the "
                    + "controllers again; others catch up by themselves."
            }
            return Finding(
                what: "Copies on broker \(Words.list(behind)) are behind: \(shortage.name).",
                advice: """
                    \(remedy) If not, look at the disk and network of these brokers. If the \
                    controllers' journal says that one "does not run its replica", also after its \
                    restart, move that copy away and back with martlet cluster reassign.
                    """
            )
        }
    }

    /// Topics that the next failure stops, or takes.
    private static func thin(_ report: ClusterReport) -> [Finding] {
        let takers = report.cluster.brokers
            .filter { !report.leavingBrokers.contains($0.id) && $0.condition?.isFull != true }
        let areEnough = takers.count >= ClusterReport.usualCopies
        let first = areEnough ? "" : "When three brokers stay and have room: "
        let leaderless = Set(report.leaderless.map(\.topic))
        // A copy that is only filled again where it was may be listed until it gets another one.
        let moves = report.moves.filter { !$0.adding.isEmpty || !$0.removing.isEmpty }
        let moving = Set(moves.map(\.partition.topic))
        return report.thinTopics.map { topic in
            let target = areEnough ? Words.list(places(for: topic, among: takers)) : "BROKERS"
            let copies = report.copies(of: topic)
            let risk =
                copies == 1
                ? "its records are lost with one disk" : "it stops while one broker is away"
            // Without a leader nothing moves, and a move that waits can prevent a recovery.
            let later = leaderless.contains(topic.name) ? "First get its leaders back. Then: " : ""
            let reassign =
                "\(later)\(first)martlet cluster reassign "
                + ShellWord.topic(topic.name, with: "--to \(target)")
            let wait = """
                Wait: it gets more by itself, and martlet cluster status shows the moves. If none \
                begin, look for brokers that are away, full, leaving or at \
                partitions_per_broker_max.
                """
            let afterMoves =
                "\(later)It is being moved: look again when martlet cluster status shows no "
                + "more moves of it."
            let byHand = moving.contains(topic.name) ? afterMoves : reassign
            return Finding(
                what: "Topic \(topic.name) has only \(report.fewestCopies(of: topic)): \(risk).",
                advice: report.growingTopics.contains(topic.name) ? wait : byHand
            )
        }
    }

    /// A topic may ask for more copies than its leaders need.
    static func fewInSync(_ topic: TopicDescription, needed: Int) -> Finding? {
        let count = topic.partitions.count { $0.leader >= 0 && $0.inSync.count < needed }
        guard needed > 1, count > 0, !topic.isInternal else { return nil }
        return Finding(
            what: """
                Topic \(topic.name) is not writable with acks=all in \
                \(Words.count(count, "partition")): fewer than \(needed) copies are in sync.
                """,
            advice: """
                See to the copies that are away or behind, or ask for fewer: martlet topic alter \
                \(ShellWord.topic(topic.name, with: "--config \(minInsyncReplicas)=NUMBER"))
                """
        )
    }

    private static func topics(_ report: ClusterReport) -> [Finding] {
        report.cluster.topics.compactMap { topic in
            guard let remark = topic.refusalOfAcksAll(copiesMin: report.copiesMin[topic.name])
            else { return fewInSync(topic, needed: report.copiesMin[topic.name] ?? 1) }
            let copies = topic.partitions.map(\.replicas.count).min() ?? 1
            return Finding(
                what: "Topic \(topic.name) is not writable \(remark).",
                advice: "martlet topic alter "
                    + ShellWord.topic(topic.name, with: "--config \(minInsyncReplicas)=\(copies)")
            )
        }
    }
}
