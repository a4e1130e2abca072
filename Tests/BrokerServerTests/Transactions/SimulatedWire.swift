import InterBroker
import InterBrokerProtocol
import KafkaProtocol
import Model
import Raft
import RaftHost

@testable import BrokerServer

/// One process's way to the other brokers: Raft messages, and calls.
final class SimulatedWire: RaftSender, BrokerAccess {
    private unowned let simulation: SimulatedCluster
    private unowned let host: SimulatedBroker
    /// Which process of its machine it serves.
    private let life: Int

    /// So long a call waits for its answer; microseconds.
    private static let patience: UInt64 = 3_000_000

    init(_ simulation: SimulatedCluster, _ host: SimulatedBroker, life: Int) {
        (self.simulation, self.host, self.life) = (simulation, host, life)
    }

    private var isAlive: Bool { host.broker != nil && host.life == life }

    // MARK: Raft

    private func send(to owner: Int32, _ deliver: @escaping (any RaftMessageSink) -> Void) {
        guard isAlive else { return }
        simulation.transmit(from: host.id, to: owner) { deliver($0.manager) }
    }

    func send(_ group: RaftGroupID, _ message: Message, chain: UInt64?, on lane: RaftLane) {
        // The receiver gets bytes, and no memory of the sender.
        var copy = message
        let count = message.entries.count > 1 && simulation.cutsAppend() ? 1 : Int.max
        copy.entries = EntryList(
            message.entries.prefix(count).map { entry in
                var copy = entry
                copy.payload = Payload(entry.payload.copyBytes())
                return copy
            }
        )
        let received = ReceivedMessage(group: group, message: copy, chain: chain)
        send(to: message.to.owner) { $0.receive([received]) }
    }

    func takesCatchUp(to owner: Int32) -> Bool { true }

    func send(_ round: HeartbeatRound, to owner: Int32) {
        let own = host.id
        send(to: owner) { $0.receive(round, from: own) }
    }

    func send(_ answers: HeartbeatAnswers, to owner: Int32) {
        let own = host.id
        send(to: owner) { $0.receive(answers, from: own) }
    }

    func flush() {}

    // MARK: Calls

    func ask<Request: InterBrokerRequest>(
        _ request: Request,
        of target: InterBrokerTarget,
        completion: @escaping (Request.Response?) -> Void
    ) {
        guard isAlive else { return }
        var isOpen = true
        let end: (Request.Response?) -> Void = { [weak self] response in
            guard isOpen, let self, self.isAlive else { return }
            isOpen = false
            completion(response)
            self.simulation.touch(self.host)
        }
        simulation.after(Self.patience) { end(nil) }
        let own = host.id
        simulation.call(from: own, to: target.id) { [unowned simulation] broker in
            let answer: ([Int16]) -> Void = { codes in
                simulation.transmit(from: target.id, to: own) { _ in
                    end(TransactionErrorsResponse(errorCodes: codes) as? Request.Response)
                }
            }
            switch request {
            case let request as WriteTransactionMarkersRequest:
                let markers = request.markers.map { simulation.spoiled($0) }
                Self.gather(markers, answer) { marker, done in
                    guard let marker else { return done(.none) }
                    broker.markers.take(marker, completion: done)
                }
            case let request as VerifyTransactionsRequest:
                Self.gather(request.partitions, answer) {
                    broker.verifications.take($0, completion: $1)
                }
            case let request as WriteRecordsRequest:
                let written = { (error: KafkaError) in
                    simulation.transmit(from: target.id, to: own) { _ in
                        end(WriteRecordsResponse(errorCode: error.rawValue) as? Request.Response)
                    }
                }
                guard !simulation.losesRecords() else { return written(.none) }
                let batch = [UInt8](request.batch)
                broker.recordWriter.take(batch, for: request.group, completion: written)
            default: preconditionFailure("no broker asks another one for \(Request.type)")
            }
        }
    }

    /// Gets an error code for each item, in their order.
    private static func gather<Item>(
        _ items: [Item],
        _ completion: @escaping ([Int16]) -> Void,
        _ ask: (Item, @escaping (KafkaError) -> Void) -> Void
    ) {
        guard !items.isEmpty else { return completion([]) }
        var codes = [Int16?](repeating: nil, count: items.count)
        for (place, item) in items.enumerated() {
            ask(item) { error in
                guard codes[place] == nil else { return }
                codes[place] = error.rawValue
                if !codes.contains(nil) { completion(codes.compactMap(\.self)) }
            }
        }
    }
}
