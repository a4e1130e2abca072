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

    init(bytesMax: Int) { sizes = .init(minimum: 2 << 10, initial: 2 << 10, maximum: bytesMax) }

    func buffer(allocator: ByteBufferAllocator) -> ByteBuffer { sizes.buffer(allocator: allocator) }

    func nextBufferSize() -> Int? {
        guard let size = sizes.nextBufferSize(), size <= Self.keptBytesMax else { return nil }
        return size
    }

    mutating func record(actualReadBytes: Int) -> Bool {
        sizes.record(actualReadBytes: actualReadBytes) || nextBufferSize() == nil
    }
}
