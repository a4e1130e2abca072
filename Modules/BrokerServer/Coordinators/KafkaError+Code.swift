import Model

extension KafkaError {
    /// The error that another daemon has answered with; a newer one may know more codes.
    init(code: Int16) { self = KafkaError(rawValue: code) ?? .unknownServerError }
}

extension KafkaError? {
    /// Kafka's code; 0 for "no error".
    var code: Int16 { self?.rawValue ?? 0 }
}
