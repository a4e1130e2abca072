import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model

/// DescribeChanges, Martlet's own: who changed what, as far as the controllers still know it.
///
/// The controller leader answers; brokers pass on.
enum DescribeChangesHandler {
    static func handle(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try DescribeChangesRequest(
            reading: &reader,
            version: request.version
        )
        typealias Response = DescribeChangesResponse
        guard request.allowsOrRefuses(.describe, as: Response.self) else { return }
        let answer = { (response: Response) in
            request.answer { response.write(to: &$0, version: request.version) }
        }
        guard let controllers = broker.controllers else {
            return answer(failure("this broker has no controllers"))
        }
        let question = ControllerDescribeChangesRequest(
            after: MetadataVersion(UInt64(max(0, body.afterVersion))),
            since: body.since
        )
        controllers.ask(question, for: request.requester) { result in
            switch result {
            case .failure(let refusal): answer(failure(refusal.description))
            case .success(let page): answer(describe(page))
            }
        }
    }

    private static func failure(_ message: String) -> DescribeChangesResponse {
        var response = DescribeChangesResponse()
        response.errorCode = KafkaError.requestTimedOut.rawValue
        response.errorMessage = message
        return response
    }

    private static func describe(
        _ page: ControllerDescribeChangesResponse
    ) -> DescribeChangesResponse {
        var response = DescribeChangesResponse()
        // What a later release has written otherwise is left out.
        response.changes = page.changes.compactMap { try? ChangeRecord(json: $0) }.map { record in
            var change = DescribeChangesResponse.DescribedChange()
            change.metadataVersion = Int64(clamping: record.version.rawValue)
            change.time = record.time
            change.kind = record.kind.rawValue
            change.principal = record.principal
            change.address = record.address
            change.operation = record.operation
            change.resource = record.resource
            change.text = record.text
            return change
        }
        response.dropped = (page.dropped ?? []).map { loss in
            var one = DescribeChangesResponse.DroppedChanges()
            (one.principal, one.changeCount, one.time) = (
                loss.principal ?? "", loss.count, loss.time
            )
            return one
        }
        response.lastVersion = Int64(clamping: page.last.rawValue)
        response.hasMore = page.hasMore
        response.forgottenVersion = Int64(clamping: page.forgotten.rawValue)
        return response
    }
}
