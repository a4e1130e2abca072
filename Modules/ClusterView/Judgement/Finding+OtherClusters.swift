import KafkaClient
import Model

extension Finding {
    /// Names the addresses at which other clusters answer, with the ids of these.
    ///
    /// The cluster that was asked may just as well be the wrong one.
    public static func otherClusters(_ report: ClusterReport) -> [Finding] {
        let (others, own) = (report.otherClusters, report.cluster.clusterID)
        guard !others.isEmpty else { return [] }
        let list = others.map { "\($0.key) is of \($0.value)" }.sorted().joined(separator: ", ")
        let finding = Finding(
            what: "More than one cluster answers: this report is of \(own ?? "?"), but \(list).",
            advice: """
                Clients write to the one that they ask first. If a machine was installed anew, \
                stop its daemons and their socket units, and move their data directories away. \
                Keep these: what clients wrote there is nowhere else. Name all controllers in \
                its settings, and ask the doctor again. Otherwise correct the list of addresses.
                """
        )
        return [finding]
    }
}
