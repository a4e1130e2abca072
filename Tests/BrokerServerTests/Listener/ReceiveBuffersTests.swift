import NIOCore
import Testing

@testable import BrokerServer

@Suite struct ReceiveBuffersTests {
    @Test func `long requests are read in large pieces, and leave no large buffer behind`() {
        let buffers = ReceiveBuffers(bytesMax: 256 << 10) { .max }
        var pool = NIOPooledRecvBufferAllocator(capacity: 1, recvAllocator: buffers)
        /// Does what a socket does when so many bytes wait; returns the size of the buffer.
        func read(_ waiting: Int) -> Int {
            let (_, size) = pool.buffer(allocator: ByteBufferAllocator()) { $0.writableBytes }
            pool.record(actualReadBytes: min(waiting, size))
            return size
        }
        let long: [Int] = (0..<10).map { _ in read(.max) / 1_024 }
        #expect(long == [2, 4, 8, 16, 32, 64, 128, 256, 256, 256])
        // Short requests come back to the buffer that was kept, which never gets smaller.
        let short: [Int] = (0..<20).map { _ in read(100) }
        #expect(short.last == ReceiveBuffers.keptBytesMax)
    }

    @Test(arguments: [(100_000, 64), (65_536, 64), (8_191, 4), (1, 4), (-500_000, 4)])
    func `a read takes no more than its connection may, but always a little`(room: Int, kiB: Int) {
        var buffers = ReceiveBuffers(bytesMax: 256 << 10) { room }
        for _ in 0..<10 { _ = buffers.record(actualReadBytes: 256 << 10) }
        #expect(buffers.buffer(allocator: ByteBufferAllocator()).writableBytes == kiB << 10)
    }
}
