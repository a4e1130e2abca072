import Model

/// Notices that a broker's metadata stand still while the controller leader has newer ones.
///
/// It counts answered heartbeats and not time, so that controllers which are away add nothing.
struct MetadataWatch {
    /// About a minute: one pull may wait 30 seconds for a leader that has gone.
    static let answersMax = 60

    private var version: MetadataVersion = 0
    private var answers = 0

    /// Takes the versions of a heartbeat and of its answer; true if the metadata are stale.
    mutating func look(own: MetadataVersion, leader: MetadataVersion) -> Bool {
        // In a busy cluster the leader may always be ahead, but then the broker's version rises.
        answers = own < leader && own == version ? answers + 1 : 0
        version = own
        return answers > Self.answersMax
    }
}
