import KafkaClient
import Model

/// Finds topics that another mirror copies in the opposite direction; their records would go round.
///
/// Each mirror writes its own notes, then reads those of the other, and only then copies. So of two
/// that begin together, at least one sees the other. One that has copied records goes on.
struct MirrorsBack {
    /// The ids of a topic in both clusters; `zero` where a broker does not tell.
    struct Pair {
        let name: String
        let there: UniqueID
        let here: UniqueID
    }

    /// The id of the cluster here, under which the other mirror keeps its notes there.
    var clusterID: String?
    /// Where the topics there come from that are copies of topics here.
    private var originsThere = Origins()
    /// Whether the last reading of the notes there has failed in a way that may pass.
    private var lacksNotes = false

    /// Reads the notes there, unless they can say nothing new about these topics.
    mutating func read(about pairs: [Pair], in source: ClusterClient, own: Origins) async {
        let isNeeded = pairs.contains {
            $0.here != .zero && !own.hasWritten(to: $0.here, from: $0.there)
                && !originsThere.contains(copy: $0.there, of: $0.here)
        }
        lacksNotes = false
        guard isNeeded, let clusterID else { return }
        do {
            let notes = try await PositionTopic.positions(in: source, from: clusterID)
            originsThere = Origins(Array(notes.values))
        } catch {
            // A mirror needs no right to read them.
            lacksNotes = (error as? KafkaClientError)?.isPassing == true
        }
    }

    /// Why a topic that exists here, and is no copy yet, has to wait; nil if it need not.
    func doubt(about pair: Pair, own: Origins) -> String? {
        guard lacksNotes, pair.here != .zero, !own.contains(copy: pair.here, of: pair.there) else {
            return nil
        }
        return """
            it may have been mirrored from here: '\(PositionTopic.name)' cannot be read there. If \
            that lasts, save the topic here with martlet backup, and delete it here
            """
    }

    /// Why a topic must not be copied; nil if it may.
    func refusal(of pair: Pair, own: Origins) -> String? {
        guard originsThere.contains(copy: pair.there, of: pair.here),
            !own.hasWritten(to: pair.here, from: pair.there)
        else { return nil }
        guard own.contains(copy: pair.here, of: pair.there) else {
            return """
                it was mirrored from here, so its records could be doubled. To go back, stop that \
                mirror, save the topic here with martlet backup, and delete it here
                """
        }
        return """
            mirrors were started in both directions, so its records could go round. Stop the \
            wrong one. Then, only in the cluster that is to get the copy, save the topic with \
            martlet backup and delete it
            """
    }
}
