import Telemetry

/// One alert: when it fires, and what it says.
struct AlertRule {
    enum Severity: String {
        /// Clients are harmed now.
        case critical
        /// They will be, or would be after one more failure.
        case warning
        /// Worth a look.
        case info
    }

    /// Its name, without the `Martlet` before it.
    let name: String
    let severity: Severity
    /// How long the state must last, in Prometheus' words.
    let patience: String
    /// The state, in PromQL.
    let expression: String
    /// What has happened; may name labels as `{{ $labels.instance }}`.
    let summary: String
    /// What to do.
    let advice: String

    /// How many records each group is behind, by group and topic, in PromQL.
    ///
    /// Leaders tell where partitions end, and coordinators what groups have committed.
    static let lag = """
        sum by (group, topic) (clamp_min(max by (topic, partition) \
        (\(MetricName.partitionEndOffset.text)) - on (topic, partition) group_right () \
        max by (group, topic, partition) (\(MetricName.groupCommittedOffset.text)), 0))
        """
    /// The recording rule that keeps ``lag``.
    static let lagRecord = "martlet:group_lag:sum"

    /// The highest number that a daemon tells of the cluster, in PromQL.
    ///
    /// A controller that is cut off or removed goes on telling what it has heard last, and one that
    /// follows does not know who votes during a move. So they count only while no controller leads.
    static func highest(_ series: String) -> String {
        """
        max(\(series) unless ignoring (kind, state) \
        ((\(MetricName.troubles.text){kind="left_out"} > 0 \
        or \(MetricName.controllerLeader.text) == 0) \
        and on () \(MetricName.controllerLeader.text) > 0))
        """
    }

    /// Controllers tell of their disks, too, and a disk without inodes counts as full.
    private static let roomAdvice = """
        Look at its room (df) and inodes (df -i). Enlarge the disk; for a broker, you can also \
        keep less (retention.ms) or move partitions away.
        """

    static let all: [AlertRule] = cluster + brokers

    private static let cluster = [
        AlertRule(
            name: "PartitionsWithoutLeader",
            severity: .critical,
            patience: "1m",
            expression: highest(MetricName.partitionsWithoutLeader.text) + " > 0",
            summary: "{{ $value }} partitions can be neither written nor read",
            advice: "martlet cluster doctor names them and the brokers that are away."
        ),
        AlertRule(
            name: "NoControllerLeads",
            severity: .critical,
            patience: "1m",
            // When no controller runs at all, there is no sum to be 0.
            expression: "count(last_over_time(\(MetricName.controllerLeader.text)[1d])) "
                + "unless sum(\(MetricName.controllerLeader.text)) > 0",
            summary: "No controller leads: topics and brokers cannot change",
            advice: "Start a majority of the controllers, with room on their disks; "
                + "journalctl -u controllerd says more."
        ),
        AlertRule(
            name: "NoBrokerOnline",
            severity: .critical,
            patience: "5m",
            // Of each leader: one controller may begin a new cluster beside the others.
            expression: "\(MetricName.brokers.text){state=\"online\"} == 0 "
                + "and on (instance) \(MetricName.controllerLeader.text) > 0",
            summary: "The controller at {{ $labels.instance }} leads, and hears no broker",
            advice: "If the brokers run, it may have lost its data and begun a new cluster. See "
                + "martlet cluster doctor, and ADDING CONTROLLERS in martlet-operations(7)."
        ),
        AlertRule(
            name: "PartitionsUnderReplicated",
            severity: .warning,
            patience: "10m",
            expression: highest(MetricName.partitionsUnderReplicated.text) + " > 0",
            summary: "{{ $value }} partitions have a copy that is behind or away",
            advice: "martlet cluster doctor names the brokers; the next failure may stop writes."
        ),
        AlertRule(
            name: "BrokerOffline",
            severity: .warning,
            patience: "5m",
            expression: highest("\(MetricName.brokers.text){state=\"offline\"}") + " > 0",
            summary: "{{ $value }} brokers are offline",
            advice: "martlet cluster status shows which; journalctl -u brokerd there says why."
        ),
        AlertRule(
            name: "GroupFallsBehind",
            severity: .warning,
            patience: "30m",
            expression: "\(lagRecord) > 1000 and deriv(\(lagRecord)[30m]) > 0",
            summary: "Group {{ $labels.group }} is {{ $value }} records of "
                + "{{ $labels.topic }} behind, and the number rises",
            advice: "Its consumers are too slow, too few, or stopped: look at their logs."
        ),
        AlertRule(
            name: "TransactionHangs",
            severity: .warning,
            patience: "1m",
            expression: "max by (topic, partition) "
                + "(\(MetricName.partitionTransactionHanging.text)) > 0",
            summary: "Readers of committed records of {{ $labels.topic }}/{{ $labels.partition }} "
                + "wait: nobody ends a transaction",
            advice: "martlet cluster doctor says what to do."
        ),
        AlertRule(
            name: "SeriesMissing",
            severity: .info,
            patience: "30m",
            expression: "rate(\(MetricName.seriesDropped.text)[10m]) > 0",
            summary: "{{ $labels.instance }} leaves series out: the lag of groups may be "
                + "too low or missing",
            advice: "A metric has at most \(MetricsRegistry.seriesMax) series on each broker. "
                + "martlet group describe shows the whole lag; delete groups that nobody needs."
        ),
        AlertRule(
            name: "VersionsDiffer",
            severity: .info,
            patience: "1d",
            expression: "count(count by (version) (\(MetricName.buildInfo.text))) > 1",
            summary: "Daemons of {{ $value }} releases run side by side",
            advice: "Finish the upgrade: newer features wait for the last daemon."
        ),
    ]

    private static let brokers = [
        AlertRule(
            name: "DaemonAway",
            severity: .warning,
            patience: "5m",
            // A daemon that was removed from the targets has no `up` any more.
            expression: "count by (instance, daemon) "
                + "(last_over_time(\(MetricName.buildInfo.text)[1d])) and on (instance) up "
                + "unless on (instance) \(MetricName.buildInfo.text)",
            summary: "{{ $labels.daemon }} at {{ $labels.instance }} does not answer",
            advice: "systemctl status {{ $labels.daemon }} there says why. "
                + "If it is gone for good, take it out of the targets of Prometheus."
        ),
        AlertRule(
            name: "BrokerNeedsAttention",
            severity: .warning,
            patience: "5m",
            expression: "\(MetricName.troubles.text) > 0",
            summary: "{{ $labels.instance }} has trouble of the kind {{ $labels.kind }}",
            advice: "martlet cluster doctor says what it is, and what to do. For left_out, see "
                + "systemctl status controllerd there: the doctor knows only members."
        ),
        AlertRule(
            name: "ClockWrong",
            severity: .warning,
            patience: "5m",
            expression: "abs(\(MetricName.clock.text) - timestamp(\(MetricName.clock.text))) > 60",
            summary: "The clock of {{ $labels.instance }} is {{ $value }} s off that of Prometheus",
            advice: "Compare the machines with timedatectl, and set the wrong one right."
        ),
        AlertRule(
            name: "DiskFull",
            severity: .critical,
            patience: "1m",
            expression: "\(MetricName.diskState.text) == 2",
            summary: "The disk of {{ $labels.instance }} is full: a broker refuses records, "
                + "a controller takes only a few more changes",
            advice: roomAdvice
        ),
        AlertRule(
            name: "DiskNearlyFull",
            severity: .warning,
            patience: "5m",
            expression: "\(MetricName.diskState.text) == 1",
            summary: "The disk of {{ $labels.instance }} is nearly full",
            advice: roomAdvice
        ),
        AlertRule(
            name: "DiskFillsUp",
            severity: .warning,
            patience: "1h",
            expression: "predict_linear(\(MetricName.diskBytesFree.text)[6h], 86400) < 0",
            summary: "The disk of {{ $labels.instance }} will be full within a day, "
                + "at the pace of the last six hours",
            advice: "Partitions that were just moved there count, too: see whether it still "
                + "fills. " + roomAdvice
        ),
        AlertRule(
            name: "DiskSlow",
            severity: .warning,
            patience: "10m",
            expression: "histogram_quantile(0.99, sum by (instance, le) "
                + "(rate(\(MetricName.walSyncDuration.text)_bucket[5m]))) > 0.5",
            summary: "One sync of 100 takes {{ $value }} s or longer at {{ $labels.instance }}",
            advice: "See what else uses the disk (iostat -x 1), and its health (smartctl -a)."
        ),
        AlertRule(
            name: "DataDamaged",
            severity: .warning,
            patience: "0m",
            // What a consumer's read finds is repaired at once, and the scrubber never sees it.
            expression: "increase(\(MetricName.scrubFindings.text){result=\"damaged\"}[1h]) > 0 "
                + "or ignoring (result) increase(\(MetricName.raftEntriesRepaired.text)[1h]) > 0",
            summary: "The disk of {{ $labels.instance }} gave back other data than were written",
            advice: "Other copies repair it, if there are any: martlet cluster doctor says "
                + "whether damage is left. Replace the disk if it happens again."
        ),
        AlertRule(
            name: "DeadLettersWait",
            severity: .warning,
            patience: "10m",
            expression: "rate(\(MetricName.shareRecords.text)"
                + "{event=\"dead_letter_failed\"}[5m]) > 0 "
                + "or \(MetricName.delayedMessages.text){state=\"dead\"} > 0",
            summary: "{{ $labels.instance }} cannot write dead letters",
            advice: "journalctl -u brokerd there says why. Create the topic if it is missing."
        ),
        AlertRule(
            name: "CertificateExpiresSoon",
            severity: .warning,
            patience: "10m",
            expression: "floor(\(MetricName.certificateExpiry.text) / 86400) < 30",
            summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} has "
                + "{{ $value }} days left",
            advice: "martlet cert renew makes a new one; see martlet-security(7)."
        ),
        AlertRule(
            name: "CertificateExpiresToday",
            severity: .critical,
            patience: "1m",
            expression: "\(MetricName.certificateExpiry.text) < 86400",
            summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires "
                + "within a day, or has expired",
            advice: "New connections fail after that. martlet cert renew makes a new one."
        ),
        AlertRule(
            name: "ProduceFails",
            severity: .warning,
            patience: "10m",
            expression: "sum by (instance) "
                + "(rate(\(MetricName.kafkaRequests.text){api=\"produce\",result!=\"ok\"}[5m])) "
                + "/ sum by (instance) "
                + "(rate(\(MetricName.kafkaRequests.text){api=\"produce\"}[5m])) > 0.05",
            summary: "More than one of 20 produce requests fails at {{ $labels.instance }}",
            advice: "martlet cluster doctor; the clients' logs name the error."
        ),
    ]
}

extension AlertRule {
    /// The rules as Prometheus reads them.
    static var file: String {
        var text = """
            # Alert rules for Martlet, made by `martlet metrics alerts`.
            groups:
              - name: martlet
                rules:
                  - record: \(quoted(lagRecord))
                    expr: \(quoted(lag))

            """
        for rule in all {
            text += """
                      - alert: \(quoted("Martlet" + rule.name))
                        expr: \(quoted(rule.expression))
                        for: \(rule.patience)
                        labels:
                          severity: \(rule.severity.rawValue)
                        annotations:
                          summary: \(quoted(rule.summary))
                          description: \(quoted(rule.advice))

                """
        }
        return text
    }

    /// A text in single quotes, in which YAML knows no other escape.
    private static func quoted(_ text: String) -> String {
        "'" + text.replacing("'", with: "''") + "'"
    }
}
