import Console
import FoundationEssentials
import KafkaClient
import KafkaProtocol
import Model
import NIOCore

/// Why a request is not answered: a status of HTTP, and a sentence for a person.
struct PageFailure: Error, Equatable {
    let status: Int
    let text: String

    init(_ status: Int, _ text: String) {
        self.status = status
        self.text = text
    }

    /// Chooses the status for any error.
    init(_ error: any Error) {
        switch error {
        case let failure as PageFailure: self = failure
        case let error as KafkaClientError: self.init(Self.status(of: error), Self.text(of: error))
        default: self.init(503, "\(error)")
        }
    }

    /// Puts a refused right into words where the broker has sent only a code.
    private static func text(of error: KafkaClientError) -> String {
        let resource: String
        switch error {
        case .refused(.topicAuthorizationFailed, nil): resource = "the topic"
        case .refused(.groupAuthorizationFailed, nil): resource = "the group"
        case .refused(.clusterAuthorizationFailed, nil): resource = "the cluster"
        default: return error.description
        }
        return "this needs a right on \(resource) that you do not have"
    }

    private static func status(of error: KafkaClientError) -> Int {
        switch error {
        case .login: 401
        case .unknownTopic, .unknownPartition, .refused(.groupIDNotFound, _),
            .refused(.offsetOutOfRange, _):
            404
        case .refused(.topicAuthorizationFailed, _), .refused(.groupAuthorizationFailed, _),
            .refused(.clusterAuthorizationFailed, _):
            403
        case .refused(let code, _): code.isRetriable ? 503 : 400
        default: 503
        }
    }

    /// The answer of the API.
    var response: ConsoleResponse {
        var response = ConsoleResponse(json: ["error": text])
        response.status = status
        if status == 401 { response.headers["www-authenticate"] = "Bearer" }
        return response
    }
}

extension ConsoleResponse {
    /// Makes an answer of the API, whose names are in snake case.
    init(json value: some Encodable) {
        let encoder = JSONEncoder()
        encoder.keyEncodingStrategy = .convertToSnakeCase
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        guard let data = try? encoder.encode(value) else {
            self.init(status: 500, type: "application/json", text: #"{"error":"no valid JSON"}"#)
            return
        }
        self.init(type: "application/json", body: ByteBuffer(bytes: data))
    }
}
