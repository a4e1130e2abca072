import Model
import NIOCore

/// The clients that were sent to a replica in their rack.
///
/// If they come back, the leader serves them.
///
/// A leader does not know everything of its followers: one whose log is damaged keeps up, and
/// serves nobody. Its clients would go back and forth and never read anything.
///
/// - Thread: the event loop of the connections.
struct ReturnedClients {
    private struct Place: Hashable {
        let client: ObjectIdentifier
        let topic: FetchedTopic
        let partition: Int32

        init(_ client: ObjectIdentifier, _ item: FetchItem) {
            (self.client, topic, partition) = (client, item.topic, item.partitionID)
        }
    }

    private enum Progress {
        /// It was sent away when it wanted this offset.
        case sent(Offset)
        /// It came back, and stays until then.
        case returned(until: NIODeadline)
    }

    private var places: [Place: Progress] = [:]
    /// Beyond this all are forgotten: then some are sent away once more.
    static let countMax = 10_000
    /// For how long a client is not sent away again.
    static let stay = TimeAmount.minutes(1)

    init() {}

    /// Notes which partitions a client is about to read elsewhere.
    mutating func send(_ client: ObjectIdentifier, _ items: [FetchItem]) {
        for item in items where item.nearer != nil {
            if places.count >= Self.countMax { places = [:] }
            places[Place(client, item)] = .sent(item.offset)
        }
    }

    /// Whether a client was sent away and has come back without a record.
    mutating func hasReturned(
        _ client: ObjectIdentifier,
        _ item: FetchItem,
        at now: @autoclosure () -> NIODeadline = .now()
    ) -> Bool {
        guard !places.isEmpty else { return false }
        let place = Place(client, item)
        switch places[place] {
        case nil: return false
        case .sent(item.offset): places[place] = .returned(until: now() + Self.stay)
        case .returned(let end) where now() < end: break
        case .sent, .returned:
            places[place] = nil
            return false
        }
        return true
    }
}
