public import Disk
public import Metadata
public import Model

/// The cluster's metadata as a broker has them on its disk, read from outside.
public struct MetadataCopy: Sendable {
    /// The number of its broker; nil if `broker.json` is missing.
    public let broker: Int32?
    /// What it knew last.
    public let metadata: ClusterMetadata
    /// The newest controller epoch that it has seen; 0 if that is not known.
    public let epoch: ControllerEpoch
    /// Why later changes could not be read; nil if all of them were.
    public let damage: String?

    /// Reads a broker's data directory, or a folder with copies of its `metadata.journal` and
    /// `broker.json`; the broker may run.
    ///
    /// - Throws: a sentence for the operator.
    public init(in directory: String, files: any FileStore) throws(Unreadable) {
        let path = "\(directory)/\(MetadataJournal.name)"
        do {
            let content = try MetadataJournalContent(of: files.open(path, .read))
            metadata = content.metadata
            damage = content.damage
            let state = try BrokerStateFile.read(directory: directory, files: files)
            broker = state?.brokerID
            epoch = ControllerEpoch(state?.controllerEpoch ?? 0)
        } catch {
            throw Unreadable(description: "\(path): \(error)")
        }
    }

    /// Why there is no copy.
    public struct Unreadable: Error, CustomStringConvertible {
        /// The file and the reason.
        public let description: String
    }
}
