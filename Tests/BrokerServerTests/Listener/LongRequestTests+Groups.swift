import KafkaProtocol

extension LongRequestTests {
    static func ofModernGroups(_ api: ApiKey) -> Outcome {
        switch api {
        case .consumerGroupHeartbeat:
            var request = ConsumerGroupHeartbeatRequest()
            request.subscribedTopicNames = names
            return refused(api, request, "request with more than 20000 elements")
        case .shareGroupHeartbeat:
            var request = ShareGroupHeartbeatRequest()
            request.subscribedTopicNames = names
            return refused(api, request, "request with more than 20000 elements")
        case .consumerGroupDescribe:
            var request = ConsumerGroupDescribeRequest()
            request.groupIds = names
            return answered(api, request) { (response: ConsumerGroupDescribeResponse) in
                response.groups.count
            }
        default:
            var request = ShareGroupDescribeRequest()
            request.groupIds = names
            return answered(api, request) { (response: ShareGroupDescribeResponse) in
                response.groups.count
            }
        }
    }
}
