import NIOCore
import NIOHTTP1

/// Limits how many lines of a connection the HTTP decoder gets between two answers.
///
/// The decoder takes time for each request, header and chunk, and each of them is a line. It
/// decodes all that has arrived, also when the first request is refused. Smaller reads would not
/// help: when a client closes its side, NIO reads all that the socket holds.
///
/// - Thread: the event loop of the connection.
final class LineLimit: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = IOData

    private let linesMax: Int
    private var lineCount = 0

    init(linesMax: Int) { self.linesMax = linesMax }

    private var isExceeded: Bool { lineCount > linesMax }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !isExceeded else { return }
        var bytes = unwrapInboundIn(data)
        var rest = bytes.readableBytesView
        while !isExceeded, let end = rest.firstIndex(of: UInt8(ascii: "\n")) {
            lineCount += 1
            rest = rest[(end + 1)...]
        }
        guard isExceeded else { return context.fireChannelRead(data) }
        // The requests that are whole before the limit are still answered.
        bytes.moveWriterIndex(to: rest.startIndex - 1)
        context.fireChannelRead(wrapInboundOut(bytes))
        context.fireErrorCaught(HTTPParserError.headerOverflow)
    }

    func flush(context: ChannelHandlerContext) {
        if !isExceeded { lineCount = 0 }
        context.flush()
    }
}
