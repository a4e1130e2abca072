import Captures
import KafkaProtocol
import Model
import NIOCore
import RecordBatch

@testable import BrokerServer

/// A member of a share group that reads one partition: it fetches, works, and says how that went.
final class SimulatedShareMember {
    private unowned let simulation: ShareSimulation
    private let partition: Int32
    private var requests: ShareRequests
    private var connection: (broker: Int32, line: SimulatedBroker.Line)?
    private var held: [ShareChecker.Delivery] = []
    /// How often it asks for more time before it has finished.
    private var renewals = 0
    var isAlive = true

    private static let patience: UInt64 = 1_500_000
    /// If it gets more records at once, it releases them all.
    private static let workMax = 20

    init(_ simulation: ShareSimulation, partition: Int32) {
        (self.simulation, self.partition) = (simulation, partition)
        requests = ShareRequests(member: "\(simulation.random.next())", topic: simulation.topicID)
    }

    /// Does the next thing, after a while.
    func goOn(within pause: Int = 20_000) {
        simulation.after(UInt64(1 + simulation.random.below(pause))) { [self] in
            guard isAlive else { return hangUp() }
            if connection == nil {
                guard let leader = simulation.leader(of: ShareSimulation.topic, partition) else {
                    return goOn(within: 200_000)
                }
                (connection, requests.epoch) = ((leader, SimulatedBroker.Line()), 0)
            }
            held.removeAll { $0.heldUntil <= simulation.now }
            // Who still has records opens its new session without asking for more.
            if held.isEmpty || requests.epoch == 0 { fetch() } else { acknowledge() }
        }
    }

    private func hangUp() {
        guard let (broker, line) = connection else { return }
        connection = nil
        simulation.hosts[Int(broker) - 1].hangUp(line)
    }

    /// Sends a request; the completion gets nil without an answer.
    private func call<Response: KafkaMessage>(
        _ api: ApiKey,
        _ request: some KafkaMessage,
        completion: @escaping (Response?) -> Void
    ) {
        guard let (broker, line) = connection else { return }
        let frame = TestClient.frame(api, 2, request)
        simulation.ask(broker, frame, within: Self.patience, mayBeLate: false, on: line) { bytes in
            completion(bytes.flatMap { try? TestClient.decode($0, api, 2, Response.self) })
        }
    }

    private func fetch() {
        let count = held.isEmpty ? Int32(1 + simulation.random.below(6)) : 0
        let isExact = simulation.random.oneIn(2)
        let request = requests.fetch([partition], records: count, wait: 400, isExact: isExact)
        let sent = simulation.now
        call(.shareFetch, request) { [self] (response: ShareFetchResponse?) in
            // Under its old name it may hold what it has never seen.
            if response == nil, count > 0 { requests.member = "\(simulation.random.next())" }
            guard let found = response?.responses.first?.partitions.first, found.errorCode == 0
            else {
                hangUp()
                return goOn(within: 200_000)
            }
            let batches = found.records?.recordBatches.map(\.header) ?? []
            for run in found.acquiredRecords {
                for offset in run.firstOffset...run.lastOffset {
                    if !batches.contains(where: {
                        ($0.baseOffset...$0.lastOffset).contains(Offset(offset))
                    }) {
                        simulation.fail("Answers: offset \(offset) is locked and not sent")
                    }
                    let delivery = ShareChecker.Delivery(
                        ShareChecker.Place(partition: partition, offset: offset),
                        count: run.deliveryCount,
                        received: simulation.now,
                        heldUntil: sent + ShareSimulation.lock
                    )
                    simulation.checker.note(delivery)
                    held.append(delivery)
                }
            }
            goOn()
        }
    }

    private func draw() -> ShareVerdict {
        switch simulation.random.below(20) {
        case 0: .reject
        case 1, 2, 3: .release
        default: .accept
        }
    }

    private func acknowledge() {
        let sent = simulation.now
        let said = held
        if simulation.isStormy, simulation.random.oneIn(8) {
            renewals = simulation.random.below(12)
        }
        guard renewals == 0 else { return renew(said, at: sent) }
        held = []
        for delivery in said {
            delivery.verdict = said.count > Self.workMax ? .release : draw()
            // A record that is released waits, by whichever way its lock ends.
            let pause = delivery.verdict == .release ? ShareSimulation.backoff : 0
            delivery.heldUntil = min(delivery.heldUntil, sent) + pause
        }
        let request = requests.acknowledge(
            said.map { .init($0.place.offset, $0.verdict ?? .gap) },
            in: partition
        )
        call(.shareAcknowledge, request) { [self] (response: ShareAcknowledgeResponse?) in
            if response?.responses.first?.partitions.first?.errorCode == 0 {
                for delivery in said { delivery.isConfirmed = true }
            } else {
                hangUp()
            }
            goOn()
        }
    }

    private func renew(_ said: [ShareChecker.Delivery], at sent: UInt64) {
        renewals -= 1
        let request = requests.acknowledge(
            said.map { .init($0.place.offset, .renew) },
            in: partition
        )
        call(.shareAcknowledge, request) { [self] (response: ShareAcknowledgeResponse?) in
            guard response?.responses.first?.partitions.first?.errorCode == 0 else {
                // Now and then it works on in silence, for as long as it may.
                hangUp()
                return goOn(within: simulation.random.oneIn(2) ? 100_000 : 4_000_000)
            }
            for delivery in said { delivery.heldUntil = sent + ShareSimulation.lock }
            goOn(within: 400_000)
        }
    }
}
