import Captures

/// Spoilt requests for the HTTP listener of a broker: its metrics, its page and the page's API.
struct HTTPFrames: FrameSource {
    let isRefusalAnswered = true
    /// With more, the listener would close some connections before it has read them.
    let linesMax = 16
    private let seed: UInt64
    private let requests: [[UInt8]]

    init(seed: UInt64, topic: String) {
        self.seed = seed
        let api = [
            "session", "overview", "openapi.json", "topics?matching=v%69c&order=name&limit=5",
            "topic?name=\(topic)&offset=0", "groups?limit=5", "group?name=attackers",
            "history?broker=1&span=minutes", "timeline?since=0&limit=5",
            "messages?topic=\(topic)", "download?topic=\(topic)&partition=0&offset=0",
        ]
        let reads = ["/", "/health", "/metrics", "/status"] + api.map { "/api/v1/\($0)" }
        let head = "HTTP/1.1\r\nhost: 127.0.0.1\r\nauthorization: Bearer 00\r\n"
        let body = #"{"topic":"\#(topic)","value":"a","user":"alice","password":"b"}"#
        let length = body.utf8.count
        let chunk = "\(String(length, radix: 16))\r\n\(body)\r\n0\r\n\r\n"
        var texts = reads.map { "GET \($0) \(head)\r\n" }
        texts += [
            "HEAD /metrics HTTP/1.0\r\n\r\n",
            "DELETE /api/v1/session \(head)origin: http://127.0.0.1\r\n\r\n",
            "POST /api/v1/session \(head)content-length: \(length)\r\n\r\n\(body)",
            "POST /api/v1/messages \(head)transfer-encoding: chunked\r\n\r\n\(chunk)",
        ]
        requests = texts.map { Array($0.utf8) }
    }

    /// Each one has a connection of its own, since nobody can tell where it ends.
    func frame(_ number: Int) -> AttackFrame {
        var random = SeededRandom(seed, number: number)
        let request = requests[random.below(requests.count)]
        let bytes = Mutation.spoil(request, others: requests, &random)
        return AttackFrame(number: number, bytes: bytes, isUnfinished: true)
    }
}
