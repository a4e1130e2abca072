/// Kafka's numbers for the kinds of things that have settings.
///
/// They are plain numbers, since a request may name any other one.
enum ConfigResourceType {
    static let topic: Int8 = 2
    static let broker: Int8 = 4
    static let brokerLogger: Int8 = 8
    static let clientMetrics: Int8 = 16
    static let group: Int8 = 32
}
