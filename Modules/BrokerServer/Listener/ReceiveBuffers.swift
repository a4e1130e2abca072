import NIOCore

/// Chooses the buffers into which a client's socket is read; large ones live only with their bytes.
///
/// NIO keeps a connection's first buffer, and lets it grow to every size that it is told. No limit
/// counts that memory. If it is told no size, and that a larger buffer may be needed, it asks for
/// a new one and does not keep it.
struct ReceiveBuffers: RecvByteBufferAllocator {
    /// The most that an idle connection keeps, in bytes.
    static let keptBytesMax = 4 << 10

    private var sizes: AdaptiveRecvByteBufferAllocator
    private let room: @Sendable () -> Int

    /// - Parameter room: how many bytes the connection may take. It is asked when bytes have
    ///   arrived: a thousand connections may have been waiting for some since memory was plenty.
    init(bytesMax: Int, room: @escaping @Sendable () -> Int) {
        self.sizes = .init(minimum: 2 << 10, initial: 2 << 10, maximum: bytesMax)
        self.room = room
    }

    /// Makes the buffers of a connection, on its event loop.
    init(for connection: KafkaConnection) {
        let bound = NIOLoopBound(connection, eventLoop: connection.broker.eventLoop)
        self.init(bytesMax: connection.listener.readBytesMax) {
            bound.value.broker.memory.readRoom(of: bound.value)
        }
    }

    func buffer(allocator: ByteBufferAllocator) -> ByteBuffer {
        guard let wanted = sizes.nextBufferSize(), wanted > Self.keptBytesMax else {
            return sizes.buffer(allocator: allocator)
        }
        let most = min(wanted, max(room(), Self.keptBytesMax))
        // A buffer's capacity is rounded up to a power of two, so this rounds down.
        return allocator.buffer(capacity: 1 << (Int.bitWidth - 1 - most.leadingZeroBitCount))
    }

    func nextBufferSize() -> Int? {
        guard let size = sizes.nextBufferSize(), size <= Self.keptBytesMax else { return nil }
        return size
    }

    mutating func record(actualReadBytes: Int) -> Bool {
        sizes.record(actualReadBytes: actualReadBytes) || nextBufferSize() == nil
    }
}
