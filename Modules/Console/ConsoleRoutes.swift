public import NIOCore

/// Answers the requests for all paths but `/metrics` and `/health`.
public protocol ConsoleRoutes: Sendable {
    /// Answers a request, at once or later, by calling `done` once on any thread.
    ///
    /// - Thread: an event loop that runs Raft groups, too: work belongs on another thread.
    func answer(_ request: ConsoleRequest, done: @escaping @Sendable (ConsoleResponse) -> Void)
}

/// A request that has arrived whole.
public struct ConsoleRequest: Sendable {
    /// `GET`, `POST` and so on.
    public var method: String
    /// The path and the query, as the client has written them.
    public var target: String
    /// The values by names in lower case; those of a repeated header are joined by commas.
    public var headers: [String: String]
    /// The body.
    public var body: [UInt8]
    /// Where the connection comes from.
    public var peer: SocketAddress?

    /// Describes a request.
    public init(
        method: String,
        target: String,
        headers: [String: String] = [:],
        body: [UInt8] = [],
        peer: SocketAddress? = nil
    ) {
        self.method = method
        self.target = target
        self.headers = headers
        self.body = body
        self.peer = peer
    }
}

/// The answer to a request.
public struct ConsoleResponse: Sendable {
    /// The status code of HTTP.
    public var status: Int
    /// The headers by names in lower case; the listener adds the length.
    public var headers: [String: String]
    /// The body.
    public var body: ByteBuffer

    /// Describes an answer that no cache may keep.
    public init(status: Int = 200, type: String = "text/plain; charset=utf-8", body: ByteBuffer) {
        self.status = status
        self.headers = ["content-type": type, "cache-control": "no-store"]
        self.body = body
    }

    /// Describes an answer whose body is a text.
    public init(status: Int = 200, type: String = "text/plain; charset=utf-8", text: String) {
        self.init(status: status, type: type, body: ByteBuffer(string: text))
    }
}
