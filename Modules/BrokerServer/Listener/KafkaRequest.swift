import KafkaProtocol
import Model
import NIOCore

/// One request on its way through a handler: what was asked, and where the answer goes.
///
/// - Thread: the event loop of the connection.
/// - Invariant: exactly one of `answer`, `answerNothing` and `close` is called, once.
struct KafkaRequest {
    /// What even the shortest request takes for its places in tables and queues, for its entry in a
    /// log and for the buffer of its answer, in bytes; an estimate.
    static let objectBytes = 1 << 10

    let api: ApiKey
    let version: Int16
    let correlationID: Int32
    /// The client id of the header; empty if there was none.
    var clientID: String
    let connection: KafkaConnection
    let slot: UInt64
    /// The memory that the request takes until it is answered, in bytes; an estimate.
    let memory: Int
    /// When its last bytes were read.
    let arrival: NIODeadline
    /// The long request of which this is a part, and its place there.
    var part: (whole: LongRequest, place: Int)?
    /// Whether it is about all topics: the answer leaves out those that the client may not see.
    var isOfAllTopics = false

    /// Encodes the answer's body and hands it to the connection.
    func answer(_ body: (inout KafkaWriter) -> Void) { finish(encode(body)) }

    /// An answer with a body, size and header included.
    func encode(_ body: (inout KafkaWriter) -> Void) -> KafkaResponse {
        var writer = startResponse()
        body(&writer)
        Self.setSize(in: &writer, tailBytes: 0)
        return KafkaResponse(head: writer.buffer, hasError: writer.hasError)
    }

    /// Tells the connection that the answer to a produce is ready, which is written in its turn.
    ///
    /// - Parameters:
    ///   - number: its place in the table of produces.
    ///   - bytes: the memory that it takes until then.
    func answer(produce number: Int, bytes: Int, hasError: Bool) {
        connection.complete(self, .produce(number, bytes: bytes), hasError ? .error : .ok)
    }

    /// Hands over an answer that is encoded already, size and header included.
    func answer(_ response: KafkaResponse) { finish(response) }

    /// Hands over an answer whose body is encoded already.
    func answer(body: ByteBuffer, hasError: Bool) {
        var writer = startResponse()
        Self.setSize(in: &writer, tailBytes: body.readableBytes)
        finish(KafkaResponse(head: writer.buffer, tail: [body], hasError: hasError))
    }

    /// The request is owed no answer: a produce with acks=0.
    func answerNothing() { finish(nil) }

    /// Closes the connection instead of answering.
    func close(_ reason: KafkaCloseReason) {
        if let part { return part.whole.closePart(reason) }
        connection.complete(self, nil, .closed)
        connection.close(reason)
    }

    /// Closes the connection because the body cannot be read; the log names the request.
    func close(malformed error: KafkaCodecError) {
        close(.malformed("\(error.explanation) (version \(version) of \(api))"))
    }

    private func finish(_ response: KafkaResponse?) {
        if let response, lacksMemory(for: response) {
            close(.noMemory(api))
        } else if let part {
            part.whole.answered(part.place, response)
        } else {
            connection.complete(
                self,
                response.map(KafkaAnswer.encoded),
                response?.hasError == true ? .error : .ok
            )
        }
    }

    /// Whether an answer is too long to be kept while clients hold far more than they may.
    ///
    /// Many requests can begin before the first of their answers is counted, for instance while
    /// another shard is asked. Fetches have limits of their own for that.
    private func lacksMemory(for response: KafkaResponse) -> Bool {
        !KafkaRequests.fetchesRecords(api.rawValue) && (part != nil || !connection.isClosed)
            && response.count > max(memory, ClientMemory.smallMax)
            && connection.broker.memory.refusesLongAnswer(to: connection)
    }

    /// A writer that already holds room for the size and the response header.
    func startResponse() -> KafkaWriter {
        var writer = KafkaWriter()
        startResponse(in: &writer)
        return writer
    }

    /// Writes room for the size, and the response header.
    func startResponse(in writer: inout KafkaWriter) {
        writer.writeInteger(Int32(0))
        ResponseHeader(correlationID: correlationID).write(to: &writer, api: api, version: version)
    }

    /// Fills in the size, in the writer itself: a change to a second reference would copy all.
    static func setSize(in writer: inout KafkaWriter, tailBytes: Int) {
        let size = writer.count - 4 + tailBytes
        writer.setInteger(Int32(clamping: size), at: 0)
    }
}

/// Why a client's connection is closed.
enum KafkaCloseReason: Error, Equatable, CustomStringConvertible {
    /// The bytes are no Kafka frame.
    case frame(KafkaFrameError)
    /// The request could not be decoded.
    case malformed(String)
    /// No API has this key.
    case unknownAPI(Int16)
    /// The API is there, and not in this version.
    case unsupportedVersion(ApiKey, Int16)
    /// The request names more than its API may.
    case tooManyItems(ApiKey, limit: Int)
    /// The request asks for more than one answer may tell.
    case answerTooLong(ApiKey, limit: Int)
    /// Clients hold so much memory that a long answer cannot be kept.
    case noMemory(ApiKey)
    /// A produce with acks=0 failed, and closing is the only way to tell the client.
    case unacknowledgedError(KafkaError)
    /// A request did not arrive whole in time.
    case unfinished(after: TimeAmount)
    /// The same, while the broker itself had stopped reading it for lack of memory.
    case noMemoryToRead(after: TimeAmount)
    /// The client does not take its answers.
    case unread(bytes: Int)
    /// The client has to log in first.
    case notLoggedIn(ApiKey)
    /// Nobody believes that the client is who it says.
    case loginFailed(FailedLogin)
    /// The client did not log in in time.
    case loginUnfinished(after: TimeAmount)
    /// The client did not log in again before its session ended.
    case loginExpired
    /// The user that the client has logged in as is gone.
    case userDeleted(String)
    /// The certificate names nobody whom the rules know.
    case unknownCertificate(String)
    /// This broker knows no cluster or no leader; only closing sends the client to another one.
    case noCluster
    /// Nothing was asked for too long.
    case idle
    /// The broker stops.
    case shutdown

    /// The label in `martlet_kafka_connections_closed_total`.
    var label: String {
        switch self {
        case .frame: "frame"
        case .malformed: "malformed"
        case .unknownAPI: "unknown_api"
        case .unsupportedVersion: "unsupported_version"
        case .tooManyItems: "too_many_items"
        case .answerTooLong: "answer_too_long"
        case .noMemory, .noMemoryToRead: "no_memory"
        case .unacknowledgedError: "acks_0_error"
        case .unfinished: "unfinished"
        case .unread: "unread"
        case .notLoggedIn: "not_logged_in"
        case .loginFailed: "login_failed"
        case .loginUnfinished: "login_unfinished"
        case .loginExpired: "login_expired"
        case .userDeleted: "user_deleted"
        case .unknownCertificate: "unknown_certificate"
        case .noCluster: "no_cluster"
        case .idle: "idle"
        case .shutdown: "shutdown"
        }
    }

    /// A sentence for the log.
    var description: String {
        switch self {
        case .frame(let error): error.description
        case .malformed(let reason): "malformed request: \(reason)"
        case .unknownAPI(let key): "unknown API key \(key)"
        case .unsupportedVersion(let api, let version): "unsupported version \(version) of \(api)"
        case .tooManyItems(let api, let limit): "\(api) request with more than \(limit) elements"
        case .answerTooLong(let api, let limit):
            "\(api) request that asks for an answer of more than \(limit) bytes"
        case .noMemory(let api): "client_memory_bytes has no room for a long answer to \(api)"
        case .unacknowledgedError(let error): "produce with acks=0 failed: \(error)"
        case .unfinished(let time):
            "a request was not complete after \(time.nanoseconds / 1_000_000_000) s"
        case .noMemoryToRead(let time):
            "client_memory_bytes had no room to read a request within "
                + "\(time.nanoseconds / 1_000_000_000) s"
        case .unread(let bytes): "\(bytes) bytes of answers were not read"
        case .notLoggedIn(let api):
            "\(api) request before the login: this listener needs one, see security.protocol"
        case .loginFailed(let login): login.description
        case .loginUnfinished(let time):
            "not logged in after \(time.nanoseconds / 1_000_000_000) s"
        case .loginExpired: "the session has ended, and the client has not logged in again"
        case .userDeleted(let name): "user \(name) was deleted"
        case .unknownCertificate(let subject):
            "principal_rules make no user of the certificate's subject \"\(subject)\""
        case .noCluster:
            "this broker knows too little of the cluster, the client has to ask another"
        case .idle: "idle for too long"
        case .shutdown: "the broker stops"
        }
    }
}

extension KafkaReader {
    /// Reads what a client has sent, whose texts must not hold up the event loop.
    init(request bytes: ByteBuffer) {
        self.init(bytes)
        nonASCIIBytesLeft = 128 << 10
        slowTextBytesLeft = 128 << 10
    }
}
