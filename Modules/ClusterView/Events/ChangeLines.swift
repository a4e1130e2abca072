import ActivityLog
import KafkaClient
import Systemd

/// Who changed what, as lines of a time line.
struct ChangeLines: Sendable {
    /// So many changes of one kind in a row keep lines of their own.
    private static let singleMax = 5
    private static let (linesMax, textMax) = (1_000, 500)

    /// The journal's events for the kinds of changes.
    static let ids: [String: MessageID] = [
        "topicCreated": .topicCreated, "topicDeleted": .topicDeleted, "topicAltered": .topicAltered,
        "settingChanged": .settingChanged, "quotaChanged": .quotaChanged,
        "userChanged": .userChanged, "accessRulesChanged": .accessRulesChanged,
    ]

    /// The oldest first.
    private(set) var lines: [TimelineEvent] = []
    /// The version of the last change.
    private(set) var version: Int64 = 0
    /// How many changes of one kind by one user have come close together at the end.
    private var inRow = 0

    /// Takes changes in their order; those that it has already are passed over.
    mutating func add(_ changes: [ChangeDescription]) {
        for change in changes where change.version > version {
            version = change.version
            let line = Self.line(change)
            let isAlike = lines.last.map {
                $0.kind == line.kind && $0.principal == line.principal
                    && (0...EventKind.pauseMax).contains(line.time &- $0.lastTime)
            }
            inRow = isAlike == true ? inRow + 1 : 1
            guard inRow > Self.singleMax else {
                lines.append(line)
                continue
            }
            if inRow == Self.singleMax + 1 { lines.removeLast(Self.singleMax - 1) }
            let last = lines.count - 1
            (lines[last].count, lines[last].lastTime, lines[last].topic) = (inRow, line.time, nil)
        }
        lines = lines.suffix(Self.linesMax)
    }

    private static func line(_ change: ChangeDescription) -> TimelineEvent {
        let id = ids[change.kind]?.description
        let meaning = id.flatMap { EventCatalog.entries[$0] }
        let topic = "Topic "
        return TimelineEvent(
            time: change.time,
            lastTime: change.time,
            count: 1,
            kind: change.kind,
            category: ["userChanged", "accessRulesChanged"].contains(change.kind)
                ? .security : .changes,
            severity: .info,
            sources: ["controllers"],
            title: meaning?.subject ?? "The cluster was changed",
            text: String(change.text.prefix(textMax)),
            explanation: meaning?.body,
            messageID: id,
            topic: change.resource.hasPrefix(topic)
                ? String(change.resource.dropFirst(topic.count)) : nil,
            principal: change.principal
        )
    }
}
