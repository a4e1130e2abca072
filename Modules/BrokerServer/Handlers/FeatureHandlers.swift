import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model

/// UpdateFeatures: the cluster begins to use what a newer release has brought.
///
/// Only `martlet.version` can change, and its levels only rise. The controller leader decides.
enum FeatureHandlers {
    private typealias Update = UpdateFeaturesRequest.FeatureUpdateKey

    private struct Failure: Error {
        let error: KafkaError
        let message: String
    }

    static func update(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try UpdateFeaturesRequest(
            reading: &reader,
            version: request.version
        )
        guard request.allowsOrRefuses(.alter, as: UpdateFeaturesResponse.self) else {
            return
        }
        let update: Update
        do throws(Failure) {
            update = try validated(body)
        } catch {
            return answer(request, body, error.error, error.message)
        }
        guard let controllers = broker.controllers else {
            return answer(request, body, .requestTimedOut, "this broker has no controllers")
        }
        let order = ControllerUpdateFeaturesRequest(
            level: Int(update.maxVersionLevel),
            validateOnly: body.validateOnly
        )
        controllers.ask(order, for: request.requester) { result in
            switch result {
            case .failure(let refusal):
                answer(request, body, .requestTimedOut, refusal.description)
            case .success(let response):
                let error = response.refusal == nil ? KafkaError.none : .featureUpdateFailed
                answer(request, body, error, response.refusal)
            }
        }
    }

    private static func validated(
        _ body: UpdateFeaturesRequest
    ) throws(Failure) -> Update {
        guard body.featureUpdates.count == 1, let update = body.featureUpdates.first else {
            throw Failure(error: .invalidRequest, message: "name one feature")
        }
        guard update.feature == FeatureLevel.featureName else {
            throw Failure(
                error: .invalidUpdateVersion,
                message: "only \(FeatureLevel.featureName) can be changed"
            )
        }
        // 1 is an upgrade; the others go back.
        guard !update.allowDowngrade, update.upgradeType == 1 else {
            throw Failure(error: .featureUpdateFailed, message: "a level never goes back")
        }
        return update
    }

    private static func answer(
        _ request: KafkaRequest,
        _ body: UpdateFeaturesRequest,
        _ error: KafkaError,
        _ message: String?
    ) {
        var response = UpdateFeaturesResponse()
        response.errorCode = error.rawValue
        response.errorMessage = message
        response.results = body.featureUpdates.map { update in
            var result = UpdateFeaturesResponse.UpdatableFeatureResult()
            result.feature = update.feature
            result.errorCode = error.rawValue
            result.errorMessage = message
            return result
        }
        request.answer { response.write(to: &$0, version: request.version) }
    }
}
