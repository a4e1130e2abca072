import NIOCore
import NIOPosix
import Synchronization
import TLS
import Testing

@Suite struct OpenListenersTests {
    @Test(arguments: [false, true])
    func `only a listener that closes by itself counts as lost`(isAsked: Bool) async throws {
        let channel = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .bind(host: "127.0.0.1", port: 0).get()
        let losses = Mutex(0)
        let listeners = OpenListeners()
        listeners.add(channel) { losses.withLock { $0 += 1 } }
        if isAsked { await listeners.close() } else { try await channel.close().get() }
        try await channel.closeFuture.get()
        let count = losses.withLock { $0 }
        #expect(count == (isAsked ? 0 : 1))
    }
}
