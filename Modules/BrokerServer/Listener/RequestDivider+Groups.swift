import KafkaProtocol

extension RequestDivider {
    static let consumerGroupDescribe = RequestDivider(isOneByOne: true) {
        (request: ConsumerGroupDescribeRequest) in
        cut(request.groupIds.once(by: \.self), describedGroupsMax).map {
            request.replacing(\.groupIds, with: $0)
        }
    } join: { (whole: inout ConsumerGroupDescribeResponse, part) in
        whole.groups += part.groups
    }

    static let shareGroupDescribe = RequestDivider(isOneByOne: true) {
        (request: ShareGroupDescribeRequest) in
        cut(request.groupIds.once(by: \.self), describedGroupsMax).map {
            request.replacing(\.groupIds, with: $0)
        }
    } join: { (whole: inout ShareGroupDescribeResponse, part) in
        whole.groups += part.groups
    }
}
