import KafkaProtocol
import Model
import NIOCore

extension ConsumerGroupCoordinator {
    /// Answers DescribeGroups; what is no classic group is "Dead", and since version 6 an error.
    func describeGroups(
        _ request: DescribeGroupsRequest,
        _ client: CoordinatorClient,
        answer: @escaping (DescribeGroupsResponse) -> Void
    ) {
        var response = DescribeGroupsResponse()
        response.groups = request.groups.once(by: \.self).map { id in
            var described = DescribeGroupsResponse.DescribedGroup()
            described.groupId = id
            switch partition(of: id) {
            case .failure(let error):
                described.errorCode = error.rawValue
            case .success(let partition):
                if let error = partition.unavailable {
                    described.errorCode = error.rawValue
                } else if let group = partition.describe(id) {
                    Self.describe(group, in: &described)
                } else {
                    described.groupState = ClassicGroup.State.dead.rawValue
                    guard client.apiVersion >= 6 else { break }
                    described.errorCode = KafkaError.groupIDNotFound.rawValue
                    let isOther = partition.modern[id] != nil
                    described.errorMessage =
                        "Group \(id) \(isOther ? "is not classic" : "not found")."
                }
            }
            return described
        }
        answer(response)
    }

    private static func describe(
        _ group: ClassicGroup,
        in described: inout DescribeGroupsResponse.DescribedGroup
    ) {
        let isStable = group.state == .stable
        described.groupState = group.state.rawValue
        described.protocolType = group.protocolType ?? ""
        described.protocolData = isStable ? group.protocolName ?? "" : ""
        described.members = group.members.map { member in
            var one = DescribeGroupsResponse.DescribedGroup.DescribedGroupMember()
            one.memberId = member.id
            one.groupInstanceId = member.instanceID
            one.clientId = member.clientID
            one.clientHost = member.clientHost
            guard isStable else { return one }
            one.memberMetadata = ByteBuffer(bytes: member.metadata(for: group.protocolName))
            one.memberAssignment = ByteBuffer(bytes: member.assignment)
            return one
        }
    }

    /// Answers ListGroups with the groups that this broker coordinates.
    func listGroups(
        _ request: ListGroupsRequest,
        _ client: CoordinatorClient,
        answer: @escaping (ListGroupsResponse) -> Void
    ) {
        let partitions = sortedPartitions
        let listings = partitions.compactMap { $0.unavailable == nil ? $0.listing : nil }
        let error =
            partitions.contains { $0.phase == .loading }
            ? KafkaError.coordinatorLoadInProgress : nil
        self.answer(
            listings.reduce(0) { $0 + $1.count },
            { Self.response(to: request, listings, error) },
            answer
        )
    }

    private static func response(
        to request: ListGroupsRequest,
        _ listings: [ConsumerGroupList],
        _ error: KafkaError?
    ) -> ListGroupsResponse {
        let wanted = Set(request.statesFilter.map { $0.lowercased() })
        let types = Set(request.typesFilter.map { $0.lowercased() })
        var response = ListGroupsResponse()
        response.errorCode = error.code
        for group in listings.flatMap({ $0.list() }) {
            let state = group.state.rawValue
            guard wanted.isEmpty || wanted.contains(state.lowercased()) else { continue }
            guard types.isEmpty || types.contains(group.type) else { continue }
            var one = ListGroupsResponse.ListedGroup()
            one.groupId = group.id
            one.protocolType = group.protocolType
            one.groupState = state
            one.groupType = group.type
            response.groups.append(one)
        }
        return response
    }
}
