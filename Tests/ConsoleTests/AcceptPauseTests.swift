import Glibc
import NIOCore
import NIOPosix
import TLS
import Testing

@Suite struct AcceptPauseTests {
    @Test(arguments: [EMFILE, ECONNABORTED])
    func `a listener without descriptors is not watched for a while`(code: Int32) async throws {
        let channel = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .serverChannelInitializer { $0.pipeline.addHandler(AcceptPause()) }
            .bind(host: "127.0.0.1", port: 0).get()
        let atOnce = try await channel.eventLoop.flatSubmit { () -> EventLoopFuture<Bool> in
            channel.pipeline.fireErrorCaught(IOError(errnoCode: code, reason: "accept"))
            return channel.getOption(ChannelOptions.autoRead)
        }.get()
        #expect(atOnce == (code != EMFILE))
        let later = try await channel.eventLoop.flatScheduleTask(in: .milliseconds(100)) {
            channel.getOption(ChannelOptions.autoRead)
        }.futureResult.get()
        #expect(later)
        try await channel.close().get()
    }
}
