import NIOCore
import Testing

@testable import BrokerServer

extension TestBroker {
    /// Sends a fetch, and says by how many bytes the clients' memory grows when its read begins.
    ///
    /// The fetch first waits for memory, so that its read cannot end before it is counted here.
    func heldDuringRead(
        of frame: ByteBuffer,
        from client: TestClient
    ) async throws -> (bytes: Int, answer: EventLoopFuture<ByteBuffer>) {
        try await reference.run { $0.memory.change(by: 1 << 30) }
        let answer = client.send(frame)
        try await eventually {
            try await reference.run { $0.clients.connections.values.contains { $0.next != nil } }
        }
        let bytes = try await reference.run { broker -> Int in
            broker.memory.change(by: -(1 << 30))
            let connection = broker.clients.connections.values.first { $0.next != nil }
            guard let connection, let frame = connection.next.take() else { return 0 }
            let before = broker.memory.held
            connection.dispatch(frame)
            return broker.memory.held - before
        }
        return (bytes, answer)
    }
}
