import KafkaProtocol
import Metadata
import Model

/// ApiVersions: what is answered here, in which versions.
///
/// Each rule below is there because some client fails without it.
enum ApiVersionsHandler {
    static func handle(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        guard let range = KafkaVersions.served(.apiVersions), range.contains(request.version)
        else { return answerUnknownVersion(request) }
        let body = try ApiVersionsRequest(reading: &reader, version: request.version)
        var response = ApiVersionsResponse()
        if request.version >= 3 {
            guard isName(body.clientSoftwareName), isName(body.clientSoftwareVersion) else {
                response.errorCode = KafkaError.invalidRequest.rawValue
                return request.answer { response.write(to: &$0, version: request.version) }
            }
            request.connection.softwareName = body.clientSoftwareName
        }
        let isOurs = request.version >= 3 && body.clientSoftwareName == "martlet"
        response.apiKeys = isOurs ? ranges : kafkaRanges
        if request.version >= 3, readsTags.contains(body.clientSoftwareName) {
            addFeatures(to: &response, broker.metadata)
        }
        request.answer { response.write(to: &$0, version: request.version) }
    }

    /// The clients that are told of features, which are tagged fields.
    ///
    /// Others have no use for them, and librdkafka before 2.2 cannot skip tags: Debian 12 ships
    /// 2.0.2.
    private static let readsTags: Set<String> = ["martlet", "apache-kafka-java", "kafka-python"]

    /// Kafka's features, each with the level of it that is served and our level that brings it.
    private static let kafkaFeatures: [(name: String, level: Int16, since: Int)] = [
        // Each transaction may have an epoch of its own (KIP-890).
        ("transaction.version", 2, FeatureLevel.transactions),
        ("group.version", 1, FeatureLevel.consumerProtocol),
        ("share.version", 1, FeatureLevel.shareGroups),
    ]

    private static func addFeatures(
        to response: inout ApiVersionsResponse,
        _ metadata: MetadataCache
    ) {
        var supported = ApiVersionsResponse.SupportedFeatureKey()
        supported.name = FeatureLevel.featureName
        // Clients before 3.9 cannot read a range that begins with 0.
        supported.minVersion = 1
        supported.maxVersion = Int16(clamping: FeatureLevel.newest)
        response.supportedFeatures = [supported]
        for feature in kafkaFeatures {
            (supported.name, supported.maxVersion) = (feature.name, feature.level)
            response.supportedFeatures.append(supported)
        }
        guard metadata.version > 0 else { return }
        var finalized = ApiVersionsResponse.FinalizedFeatureKey()
        finalized.name = FeatureLevel.featureName
        finalized.minVersionLevel = 1
        finalized.maxVersionLevel = Int16(clamping: metadata.featureLevel)
        response.finalizedFeatures = [finalized]
        for feature in kafkaFeatures where metadata.featureLevel >= feature.since {
            finalized.name = feature.name
            finalized.minVersionLevel = feature.level
            finalized.maxVersionLevel = feature.level
            response.finalizedFeatures.append(finalized)
        }
        // Martlet's own client compares it with the version of the controllers' last change.
        response.finalizedFeaturesEpoch = Int64(clamping: metadata.version.rawValue)
    }

    /// Error 35 in the body of version 0, with the versions that would have been understood.
    private static func answerUnknownVersion(_ request: KafkaRequest) {
        var response = ApiVersionsResponse()
        response.errorCode = KafkaError.unsupportedVersion.rawValue
        response.apiKeys = ranges.filter { $0.apiKey == ApiKey.apiVersions.rawValue }
        request.answer { response.write(to: &$0, version: 0) }
    }

    private static let ranges: [ApiVersionsResponse.ApiVersion] = KafkaRequests.all.map {
        var range = ApiVersionsResponse.ApiVersion()
        range.apiKey = $0.api.rawValue
        range.minVersion = $0.advertised.lowerBound
        range.maxVersion = $0.advertised.upperBound
        return range
    }

    /// Without what no broker of Kafka's has: clients judge a broker by all that it names.
    private static let kafkaRanges = ranges.filter { $0.apiKey < KafkaVersions.firstExtension }

    /// `[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?`, as Kafka checks it.
    static func isName(_ text: String) -> Bool {
        func isLetterOrDigit(_ byte: UInt8) -> Bool {
            switch byte {
            case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                UInt8(ascii: "0")...UInt8(ascii: "9"):
                true
            default: false
            }
        }
        guard let first = text.utf8.first, let last = text.utf8.last else { return false }
        return isLetterOrDigit(first) && isLetterOrDigit(last)
            && text.utf8.allSatisfy {
                isLetterOrDigit($0) || $0 == UInt8(ascii: "-") || $0 == UInt8(ascii: ".")
            }
    }
}
