import RecordBatch

@testable import BrokerServer

/// What members of a simulated share group have seen, and whether that can be.
///
/// It knows only what clients can know: when they sent a request, and when its answer came.
final class ShareChecker {
    struct Place: Hashable, Comparable {
        let partition: Int32
        let offset: Int64

        static func < (one: Place, other: Place) -> Bool {
            (one.partition, one.offset) < (other.partition, other.offset)
        }
    }

    /// One record in the hands of one member; times are microseconds.
    final class Delivery {
        let place: Place
        let count: Int16
        let received: UInt64
        /// Until then nobody else may get the record.
        var heldUntil: UInt64
        /// What the member has said last, and whether it has heard that this counts.
        var verdict: ShareVerdict?
        var isConfirmed = false

        init(_ place: Place, count: Int16, received: UInt64, heldUntil: UInt64) {
            (self.place, self.count, self.received, self.heldUntil) = (
                place, count, received, heldUntil
            )
        }
    }

    let deliveriesMax: Int16
    private(set) var violation: String?
    private(set) var deliveries: [Place: [Delivery]] = [:]
    private var letters: Set<Place> = []

    init(deliveriesMax: Int16) { self.deliveriesMax = deliveriesMax }

    func fail(_ violation: String) { self.violation = self.violation ?? violation }

    func note(_ delivery: Delivery) { deliveries[delivery.place, default: []].append(delivery) }

    func note(_ letter: DeadLetter) {
        letters.insert(Place(partition: letter.partition, offset: letter.offset ?? -1))
    }

    var letterCount: Int { letters.count }

    /// Judges the history, when the group is done with all records before these offsets.
    func judge(ends: [Int64]) {
        for (partition, end) in ends.enumerated() {
            for offset in 0..<end { judge(Place(partition: Int32(partition), offset: offset)) }
        }
    }

    private func judge(_ place: Place) {
        let all = (deliveries[place] ?? []).sorted { $0.count < $1.count }
        let name = "offset \(place.offset) of partition \(place.partition)"
        if !letters.contains(place), !all.contains(where: { $0.verdict == .accept }) {
            fail("NoneLost: \(name) was neither accepted nor became a dead letter")
        }
        for (index, one) in all.enumerated() {
            if one.count > deliveriesMax {
                fail("Tries: \(name) came \(one.count) times")
            }
            if one.isConfirmed, one.verdict == .accept, letters.contains(place) {
                fail("Final: \(name) was accepted and is a dead letter")
            }
            for later in all[(index + 1)...] {
                if later.count == one.count {
                    fail("Count: \(name) has two deliveries \(one.count)")
                }
                // Brokers count whole milliseconds.
                if later.received + 1_000 < one.heldUntil {
                    fail("Alone: \(name) came again at \(later.received), before \(one.heldUntil)")
                }
                if one.isConfirmed, one.verdict != .release {
                    fail("Final: \(name) came again after \(one.verdict ?? .gap)")
                }
            }
        }
    }
}
