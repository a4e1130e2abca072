import KafkaProtocol
import Model

extension KafkaRequests {
    /// The APIs of groups whose coordinator assigns the partitions.
    static let modernGroups: [KafkaRequestEntry] = [
        // A member names all of its topics and partitions.
        KafkaRequestEntry(
            .consumerGroupHeartbeat,
            needs: [.group(.read), .topic(.describe)],
            requestBytesMax: 2 << 20,
            itemsMax: LongRequests.partItemsMax,
            ModernGroupHandlers.consumerHeartbeat
        ),
        KafkaRequestEntry(
            .consumerGroupDescribe,
            needs: [.group(.describe)],
            requestBytesMax: 8 << 20,
            itemsMax: RequestDivider.describedGroupsMax,
            divider: .consumerGroupDescribe,
            hasLongAnswers: true,
            ModernGroupHandlers.consumerDescribe
        ),
        KafkaRequestEntry(
            .shareGroupHeartbeat,
            needs: [.group(.read), .topic(.describe)],
            requestBytesMax: 2 << 20,
            itemsMax: LongRequests.partItemsMax,
            ModernGroupHandlers.shareHeartbeat
        ),
        KafkaRequestEntry(
            .shareGroupDescribe,
            needs: [.group(.describe)],
            requestBytesMax: 8 << 20,
            itemsMax: RequestDivider.describedGroupsMax,
            divider: .shareGroupDescribe,
            hasLongAnswers: true,
            ModernGroupHandlers.shareDescribe
        ),
    ]
}

extension RequestDivider {
    static let consumerGroupDescribe = RequestDivider(isOneByOne: true) {
        (request: ConsumerGroupDescribeRequest) in
        cut(request.groupIds.once(by: \.self), describedGroupsMax).map {
            var part = request
            part.groupIds = $0
            return part
        }
    } join: { (whole: inout ConsumerGroupDescribeResponse, part) in
        whole.groups += part.groups
    }

    static let shareGroupDescribe = RequestDivider(isOneByOne: true) {
        (request: ShareGroupDescribeRequest) in
        cut(request.groupIds.once(by: \.self), describedGroupsMax).map {
            var part = request
            part.groupIds = $0
            return part
        }
    } join: { (whole: inout ShareGroupDescribeResponse, part) in
        whole.groups += part.groups
    }
}
