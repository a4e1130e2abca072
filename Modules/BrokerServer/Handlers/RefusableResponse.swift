import KafkaProtocol
import Model

/// An answer with one error code for its whole request.
protocol RefusableResponse: KafkaMessage {
    /// Kafka's error code; 0 if there is none.
    var errorCode: Int16 { get set }
}

extension AddOffsetsToTxnResponse: RefusableResponse {}
extension AddRaftVoterResponse: RefusableResponse {}
extension AlterPartitionReassignmentsResponse: RefusableResponse {}
extension BalanceClusterResponse: RefusableResponse {}
extension DescribeAclsResponse: RefusableResponse {}
extension DescribeActivityResponse: RefusableResponse {}
extension DescribeChangesResponse: RefusableResponse {}
extension DescribeClientQuotasResponse: RefusableResponse {}
extension DescribeEventsResponse: RefusableResponse {}
extension DescribeLogDirsResponse: RefusableResponse {}
extension DescribeQuorumResponse: RefusableResponse {}
extension DescribeUserScramCredentialsResponse: RefusableResponse {}
extension ElectLeadersResponse: RefusableResponse {}
extension EndTxnResponse: RefusableResponse {}
extension HeartbeatResponse: RefusableResponse {}
extension JoinGroupResponse: RefusableResponse {}
extension LeaveGroupResponse: RefusableResponse {}
extension ListConfigResourcesResponse: RefusableResponse {}
extension ListPartitionReassignmentsResponse: RefusableResponse {}
extension OffsetDeleteResponse: RefusableResponse {}
extension RemoveRaftVoterResponse: RefusableResponse {}
extension ScrubTopicResponse: RefusableResponse {}
extension SyncGroupResponse: RefusableResponse {}
extension UnregisterBrokerResponse: RefusableResponse {}
extension UpdateFeaturesResponse: RefusableResponse {}

extension KafkaRequest {
    /// Answers with an error and nothing else.
    func refuse<Response: RefusableResponse>(_ error: KafkaError, as type: Response.Type) {
        var response = Response()
        response.errorCode = error.rawValue
        answer { response.write(to: &$0, version: version) }
    }

    /// Whether the client may do something with the cluster; if not, it is told so.
    func allowsOrRefuses<Response: RefusableResponse>(
        _ operation: AccessOperation,
        as type: Response.Type
    ) -> Bool {
        if allows(operation, .cluster) { return true }
        refuse(.clusterAuthorizationFailed, as: type)
        return false
    }
}
