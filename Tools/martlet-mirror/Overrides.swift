import KafkaClient

/// The settings that a mirror has given to copies so that they keep as much as their originals.
///
/// A cluster does not tell who has made a setting. So they are noted: otherwise the next mirror
/// would take them for a person's, and never raise them.
struct Overrides {
    /// Those of one topic.
    struct Note: Codable, Equatable {
        /// The id of the copy; a later topic of the same name does not have these settings.
        var copy: String
        var settings: [String: String]
    }

    private let store: PositionTopic?
    /// By the name of the topic.
    private var notes: [String: Note]
    /// The topics whose notes are not written yet.
    private var unsaved: Set<String> = []

    /// - Parameter store: where changes are written; nil keeps them in memory.
    init(_ notes: [String: Note] = [:], store: PositionTopic? = nil) {
        self.notes = notes
        self.store = store
    }

    /// The values that the cluster has confirmed for a copy.
    subscript(topic: TopicDescription) -> [String: String] {
        get {
            guard let note = notes[topic.name], note.copy == "\(topic.id)" else { return [:] }
            return note.settings
        }
        set {
            guard newValue != self[topic] else { return }
            notes[topic.name] =
                newValue.isEmpty ? nil : Note(copy: "\(topic.id)", settings: newValue)
            unsaved.insert(topic.name)
        }
    }

    /// Has the next ``save()`` write all notes, since their topic is a new one.
    mutating func markAllUnsaved() { unsaved.formUnion(notes.keys) }

    /// Writes what has changed; after a failure the next call tries again.
    mutating func save() async throws(KafkaClientError) {
        for topic in unsaved {
            try await store?.write(notes[topic], of: topic)
            unsaved.remove(topic)
        }
    }
}
