import ActivityLog
import KafkaProtocol
import Metadata
import Model

/// DescribeActivity and DescribeEvents, Martlet's own: what this broker does and has done.
enum ActivityHandlers {
    /// The most series of one request.
    static let seriesMax = 600
    /// The most values of one answer.
    static let valuesMax = 250_000

    /// Needs no right: the answer leaves out what the client may not describe.
    static func activity(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try DescribeActivityRequest(reading: &reader, version: request.version)
        let resolution: Resolution = body.byMinute ? .minutes : .seconds
        guard (0...resolution.count).contains(Int(body.valueCount)),
            body.series.count * Int(body.valueCount) <= valuesMax
        else { return request.refuse(.invalidRequest, as: DescribeActivityResponse.self) }
        let (access, version) = (request.access, request.version)
        let history = broker.shard.shared.limits.history.snapshot
        let isLed = broker.controllers?.standing == .led
        broker.longRequests.make {
            var response = describe(history, body, resolution, access)
            response.hasControllerLeader = isLed && access.sees(.cluster)
            return RequestDivider.body(response, version)
        } then: {
            request.answer(body: $0, hasError: false)
        }
    }

    private static func describe(
        _ history: MetricHistory.Snapshot,
        _ body: DescribeActivityRequest,
        _ resolution: Resolution,
        _ access: ClientAccess
    ) -> DescribeActivityResponse {
        var response = DescribeActivityResponse()
        response.lastTime = history.time / resolution.step * resolution.step
        for measure in Measure.allCases where access.sees(.cluster) {
            guard let value = history.values(of: SeriesName(measure), .seconds, count: 1)[0]
            else { continue }
            var level = DescribeActivityResponse.BrokerLevel()
            (level.measure, level.value) = (measure.rawValue, value)
            response.levels.append(level)
        }
        for (name, notes) in body.includeTopics ? history.topics : [:]
        where access.sees(.topic(name)) {
            var topic = DescribeActivityResponse.TopicActivity()
            topic.name = name
            topic.recordsIn = Double(notes.traffic.recordsIn) / history.interval
            topic.bytesIn = Double(notes.traffic.bytesIn) / history.interval
            topic.bytesOut = Double(notes.traffic.bytesOut) / history.interval
            topic.logBytes = notes.bytes
            response.topics.append(topic)
        }
        response.series = body.series.map { wanted in
            var series = DescribeActivityResponse.SeriesValues()
            series.errorCode = refusal(wanted, access).rawValue
            guard series.errorCode == 0, let measure = Measure(rawValue: wanted.measure)
            else { return series }
            let name = SeriesName(
                measure,
                topic: wanted.topicName,
                group: wanted.groupId,
                partition: wanted.partitionIndex
            )
            let values = history.values(of: name, resolution, count: Int(body.valueCount))
            // What is not known is -1, and left out before the first value.
            series.values = values.drop { $0 == nil }.map { $0 ?? -1 }
            return series
        }
        return response
    }

    private static func refusal(
        _ wanted: DescribeActivityRequest.WantedSeries,
        _ access: ClientAccess
    ) -> KafkaError {
        if !wanted.groupId.isEmpty, !access.sees(.group(wanted.groupId)) {
            return .groupAuthorizationFailed
        }
        guard wanted.topicName.isEmpty else {
            return access.sees(.topic(wanted.topicName)) ? .none : .topicAuthorizationFailed
        }
        return access.sees(.cluster) ? .none : .clusterAuthorizationFailed
    }

    static func events(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try DescribeEventsRequest(reading: &reader, version: request.version)
        guard request.allowsOrRefuses(.describe, as: DescribeEventsResponse.self) else { return }
        let version = request.version
        broker.ask(0) { first, answer in
            first.recorder?.hurry()
            answer(first.recorder?.events)
        } then: { (log: EventLog?) in
            broker.longRequests.make {
                var response = DescribeEventsResponse()
                response.events = (log?.events(since: body.since) ?? []).map(describe)
                return RequestDivider.body(response, version)
            } then: {
                request.answer(body: $0, hasError: false)
            }
        }
    }

    private static func describe(_ event: LoggedEvent) -> DescribeEventsResponse.DescribedEvent {
        var one = DescribeEventsResponse.DescribedEvent()
        (one.source, one.run, one.messageId) = (event.source, event.run, event.messageID)
        (one.time, one.lastTime, one.repeats) = (event.time, event.lastTime, event.count)
        (one.priority, one.text, one.topicName) = (event.priority, event.text, event.topic)
        (one.peer, one.reason) = (event.peer, event.reason)
        return one
    }
}
