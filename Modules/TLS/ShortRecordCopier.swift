import NIOCore

/// Stands between TLS and the socket, and gives short records a buffer of their own size.
///
/// The library encrypts into a buffer of 16 KiB or more, and takes a new one while the socket
/// holds the last. A client that reads nothing would keep one of them for each short answer.
///
/// - Thread: the connection's event loop.
final class ShortRecordCopier: ChannelOutboundHandler {
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        let bytes = unwrapOutboundIn(data)
        guard bytes.readableBytes < bytes.storageCapacity / 4 else {
            return context.write(data, promise: promise)
        }
        var copy = context.channel.allocator.buffer(capacity: bytes.readableBytes)
        copy.writeImmutableBuffer(bytes)
        context.write(wrapOutboundOut(copy), promise: promise)
    }
}
