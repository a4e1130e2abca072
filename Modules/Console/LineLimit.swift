import NIOCore
import NIOHTTP1

/// Limits how many lines and bytes of a connection the HTTP decoder gets between two answers.
///
/// The decoder takes time for each request, header and chunk, and each of them is a line. It
/// decodes all that has arrived, also when the first request is refused. Smaller reads would not
/// help: when a client closes its side, NIO reads all that the socket holds.
///
/// The decoder's own limits leave out some bytes that it keeps: spaces before the value of a header
/// or behind the path, and all that follows a request for another protocol.
///
/// - Thread: the event loop of the connection.
final class LineLimit: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = IOData

    private let linesMax: Int
    private let bytesMax: Int
    private var lineCount = 0
    private var byteCount = 0

    init(linesMax: Int, bytesMax: Int) {
        self.linesMax = linesMax
        self.bytesMax = bytesMax
    }

    private var isExceeded: Bool { lineCount > linesMax || byteCount > bytesMax }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !isExceeded else { return }
        var bytes = unwrapInboundIn(data)
        var rest = bytes.readableBytesView.prefix(bytesMax - byteCount)
        while !isExceeded, let end = rest.firstIndex(of: UInt8(ascii: "\n")) {
            lineCount += 1
            rest = rest[(end + 1)...]
        }
        byteCount += bytes.readableBytes
        guard isExceeded else { return context.fireChannelRead(data) }
        // The requests that are whole before the limit are still answered.
        bytes.moveWriterIndex(to: lineCount > linesMax ? rest.startIndex - 1 : rest.endIndex)
        context.fireChannelRead(wrapInboundOut(bytes))
        context.fireErrorCaught(HTTPParserError.headerOverflow)
    }

    func flush(context: ChannelHandlerContext) {
        if !isExceeded { (lineCount, byteCount) = (0, 0) }
        context.flush()
    }
}
