import KafkaProtocol
import Model
import NIOCore
import RaftLog
import TLS
public import Telemetry

/// The broker's metrics, made once; counting takes no lock.
///
/// An object: every request would count the owners of all of them otherwise.
public final class BrokerMetrics: Sendable {
    let producedBytes: CounterMetric
    let producedRecords: CounterMetric
    let produceDuplicates: CounterMetric
    let producersRemembered: GaugeMetric
    let producersForgotten: CounterMetric
    let abortsRemembered: GaugeMetric
    let fetchedBytes: CounterMetric
    let fetchesWaiting: GaugeMetric
    private let compactions: CounterMetric
    private let compactionFailures: CounterMetric
    private let compactedBytes: CounterMetric
    let partitions: GaugeMetric
    let underReplicated: GaugeMetric
    let withoutLeader: GaugeMetric
    let troubles: [(kind: Trouble.Kind, gauge: GaugeMetric)]
    let reassigning: GaugeMetric
    let metadataVersion: GaugeMetric
    let shards: GaugeMetric
    let shardBacklog: GaugeMetric
    let connections: GaugeMetric
    let clientMemory: GaugeMetric
    let registry: MetricsRegistry
    /// By API key.
    private let requests: [Requests?]

    /// What became of a request.
    enum RequestResult: String {
        /// Its answer tells of no error, or it is owed none.
        case ok
        /// Its answer tells of an error, be it of one partition among many.
        case error
        /// Its connection was closed instead.
        case closed
    }

    /// The requests of one API.
    private final class Requests: Sendable {
        let ok: CounterMetric
        let error: CounterMetric
        let closed: CounterMetric
        /// From a request's arrival to its answer.
        let duration: HistogramMetric

        init(_ api: ApiKey, _ registry: MetricsRegistry) {
            func counter(_ result: RequestResult) -> CounterMetric {
                registry.counter(.kafkaRequests, ["api": "\(api)", "result": result.rawValue])
            }
            ok = counter(.ok)
            error = counter(.error)
            closed = counter(.closed)
            duration = registry.histogram(.kafkaRequestDuration, ["api": "\(api)"])
        }
    }

    /// Makes the broker's metrics in a registry.
    public init(_ registry: MetricsRegistry = .process) {
        self.registry = registry
        producedBytes = registry.counter(.producedBytes)
        producedRecords = registry.counter(.producedRecords)
        produceDuplicates = registry.counter(.produceDuplicates)
        producersRemembered = registry.gauge(.producersRemembered)
        producersForgotten = registry.counter(.producersForgotten)
        abortsRemembered = registry.gauge(.abortsRemembered)
        fetchedBytes = registry.counter(.fetchedBytes)
        fetchesWaiting = registry.gauge(.fetchesWaiting)
        compactions = registry.counter(.compactions, ["result": "ok"])
        compactionFailures = registry.counter(.compactions, ["result": "failed"])
        compactedBytes = registry.counter(.compactedBytes)
        partitions = registry.gauge(.partitions)
        underReplicated = registry.gauge(.partitionsUnderReplicated)
        withoutLeader = registry.gauge(.partitionsWithoutLeader)
        troubles = Trouble.Kind.allCases.map {
            ($0, registry.gauge(.troubles, ["kind": $0.rawValue]))
        }
        reassigning = registry.gauge(.partitionsReassigning)
        metadataVersion = registry.gauge(.metadataVersion)
        shards = registry.gauge(.shards)
        shardBacklog = registry.gauge(.shardBacklog)
        connections = registry.gauge(.connections, ["listener": "client"])
        clientMemory = registry.gauge(.clientMemory)
        var requests: [Requests?] = []
        for entry in KafkaRequests.all {
            let place = KafkaRequests.place(of: entry.api.rawValue)
            while requests.count <= place { requests.append(nil) }
            requests[place] = Requests(entry.api, registry)
        }
        self.requests = requests
    }

    func answered(_ api: ApiKey, _ result: RequestResult, after duration: TimeAmount) {
        guard let requests = requests[KafkaRequests.place(of: api.rawValue)] else { return }
        switch result {
        case .ok: requests.ok.add()
        case .error: requests.error.add()
        case .closed: requests.closed.add()
        }
        requests.duration.recordNanoseconds(duration.nanoseconds)
    }

    /// Counts a batch that has entered the log.
    func produced(bytes: Int, records: Int) {
        producedBytes.add(bytes)
        producedRecords.add(records)
    }

    /// Counts a batch that was in the log already.
    func producedAgain() { produceDuplicates.add() }

    /// Counts a cleaning of a compacted partition's log.
    func cleaned(_ report: CleaningReport) {
        compactions.add()
        if report.bytesBefore > report.bytesAfter {
            compactedBytes.add(Int(clamping: report.bytesBefore - report.bytesAfter))
        }
    }

    /// Counts a cleaning that came to nothing.
    func cleaningFailed() { compactionFailures.add() }

    func fetched(bytes: Int) {
        if bytes > 0 { fetchedBytes.add(bytes) }
    }

    /// Counts an answer that tells a client to wait.
    func toldToWait(_ api: ApiKey) { registry.counter(.quotaWaits, ["api": "\(api)"]).add() }

    /// Counts something that a client may not do.
    func denied(_ operation: AccessOperation) {
        registry.counter(.accessDenied, ["operation": "\(operation)"]).add()
    }

    /// Counts a client that has logged in, or has not.
    func login(_ mechanism: SaslMechanism, _ result: RequestResult) {
        registry.counter(
            .logins,
            ["mechanism": mechanism.rawValue, "result": result.rawValue]
        ).add()
    }

    func closed(_ reason: KafkaCloseReason) {
        registry.counter(.kafkaConnectionsClosed, ["reason": reason.label]).add()
    }

    func handshakeFailed(at listener: String, _ reason: TLSHandshakeError.Reason) {
        registry.counter(
            .tlsHandshakeFailures,
            ["listener": listener, "reason": reason.rawValue]
        ).add()
    }
}
