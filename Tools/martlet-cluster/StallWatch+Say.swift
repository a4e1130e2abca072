import ClusterView
import KafkaClient
import ToolSupport

extension StallWatch {
    /// How many findings are shown at a time; the rest is counted.
    private static let shownMax = 5

    /// Says why moves stand still, if a look is due and finds something new.
    mutating func sayWhy(
        _ client: ClusterClient,
        of moves: () async -> [ReassignmentDescription]
    ) async {
        let findings: [Finding] = await look(client, at: moves)
        for finding in findings.prefix(Self.shownMax) {
            Terminal.say("  \(printable(finding.what))\n    do  \(printable(finding.advice))")
        }
        let more: Int = findings.count - Self.shownMax
        if more > 0 { Terminal.say("  and \(more) more: martlet cluster doctor names all") }
    }
}
