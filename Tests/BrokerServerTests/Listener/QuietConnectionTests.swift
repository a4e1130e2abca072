import NIOCore
import Testing

@testable import BrokerServer

/// Connections on which nothing happens.
@Suite struct QuietConnectionTests {
    @Test func `the kernel is told to probe them after a minute`() async throws {
        let broker = try await TestBroker.start()
        // Connections inherit the options of their listener.
        let isOn = try await broker.listener.getOption(.socketOption(.so_keepalive)).get()
        #expect(isOn != 0)
        let keepIdle = NIOBSDSocket.Option(rawValue: 4)
        let seconds = try await broker.listener.getOption(.tcpOption(keepIdle)).get()
        #expect(seconds == 60)
        try await broker.stop()
    }
}
