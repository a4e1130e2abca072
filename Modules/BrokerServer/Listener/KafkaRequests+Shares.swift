import KafkaProtocol
import Model

extension KafkaRequests {
    /// The APIs by which share groups get records, and those about their offsets.
    static let shareRows: [KafkaRequestEntry] = [
        // Clients may name each offset that they acknowledge.
        KafkaRequestEntry(
            .shareFetch,
            needs: [.group(.read), .topic(.read)],
            requestBytesMax: 256 << 10,
            itemsMax: LongRequests.partItemsMax,
            hasLongAnswers: true,
            ShareHandlers.fetch
        ),
        KafkaRequestEntry(
            .shareAcknowledge,
            needs: [.group(.read), .topic(.read)],
            requestBytesMax: 256 << 10,
            itemsMax: LongRequests.partItemsMax,
            ShareHandlers.acknowledge
        ),
        KafkaRequestEntry(
            .describeShareGroupOffsets,
            needs: [.group(.describe), .topic(.describe)],
            itemsMax: LongRequests.partItemsMax,
            hasLongAnswers: true,
            ShareOffsetHandlers.describe
        ),
        KafkaRequestEntry(
            .alterShareGroupOffsets,
            needs: [.group(.read), .topic(.read)],
            itemsMax: LongRequests.partItemsMax,
            ShareOffsetHandlers.alter
        ),
        KafkaRequestEntry(
            .deleteShareGroupOffsets,
            needs: [.group(.delete), .topic(.read)],
            ShareOffsetHandlers.delete
        ),
    ]

    /// Whether an API's answers are records.
    static func fetchesRecords(_ key: Int16?) -> Bool {
        key == ApiKey.fetch.rawValue || key == ApiKey.shareFetch.rawValue
    }
}
