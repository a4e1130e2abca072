import Console
import FoundationEssentials
import KafkaProtocol
import Model
import NIOCore
import Security

/// A request from somebody who may visit the page.
struct PageRequest: Sendable {
    /// `GET` stands for `HEAD`, too.
    let method: String
    let path: String
    /// The visitor's address.
    let address: IPAddressBits
    /// Whether the visitor sits at this machine, and could connect to Kafka's port from here.
    let isLocal: Bool
    /// What `Authorization: Bearer` shows.
    let token: String?
    let headers: [String: String]
    private let query: [String: String]
    private let body: [UInt8]

    /// Checks where a request comes from, and takes it apart.
    init(_ request: ConsoleRequest, _ options: PageOptions) throws(PageFailure) {
        guard let address = request.peer.flatMap({ IPAddressBits($0) }) else {
            throw PageFailure(403, "the connection has no IP address")
        }
        self.address = address
        // All values that mean something here are ASCII. To compare one with thousands of combining
        // marks would hold up Raft's loop for tenths of a second.
        headers = request.headers.mapValues { text in
            text.utf8.allSatisfy { $0 < 0x80 } ? text : "?"
        }
        // A proxy on this machine speaks for others.
        let isForwarded = ["forwarded", "x-forwarded-for", "x-real-ip"].contains {
            request.headers[$0] != nil
        }
        isLocal = address.isLoopback && !isForwarded
        guard isLocal || options.networks.contains(where: { $0.contains(address) }) else {
            throw PageFailure(
                403,
                "the console is only for this machine and console.networks; see martlet-console(7)"
            )
        }
        try Self.check(host: headers["host"] ?? "", options)
        method = request.method == "HEAD" ? "GET" : request.method
        let parts = request.target.utf8.split(separator: UInt8(ascii: "?"), maxSplits: 1)
        path = parts.first.map { String(decoding: $0, as: UTF8.self) } ?? ""
        query = try Self.query(parts.count > 1 ? Array(parts[1]) : [])
        body = request.body
        let authorization = headers["authorization"] ?? ""
        token = authorization.hasPrefix("Bearer ") ? String(authorization.dropFirst(7)) : nil
    }

    /// Refuses foreign names: a stranger's page can let its own name stand for this machine.
    private static func check(host text: String, _ options: PageOptions) throws(PageFailure) {
        let host = ((Address(text) ?? Address(text + ":80"))?.host ?? "").lowercased()
        guard host == "localhost" || IPAddressBits(host) != nil || options.hosts.contains(host)
        else { throw PageFailure(421, "this name of the broker is not in console.hosts") }
    }

    /// Refuses what a page of another site has made a browser ask.
    func checkOrigin() throws(PageFailure) {
        let site = headers["sec-fetch-site"] ?? "none"
        let own = ["http", "https"].map { "\($0)://\(headers["host"] ?? "")" }
        guard ["none", "same-origin"].contains(site), headers["origin"].map(own.contains) ?? true
        else { throw PageFailure(403, "pages of other sites may not use the API") }
    }

    // MARK: Parameters

    private static func query(_ bytes: [UInt8]) throws(PageFailure) -> [String: String] {
        var found: [String: String] = [:]
        for pair in bytes.split(separator: UInt8(ascii: "&")) {
            let name = pair.prefix { $0 != UInt8(ascii: "=") }
            found[try unescaped(name)] = try unescaped(pair.dropFirst(name.count + 1))
        }
        return found
    }

    private static func unescaped(_ bytes: ArraySlice<UInt8>) throws(PageFailure) -> String {
        var (rest, plain) = (bytes, [UInt8]())
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%") else {
                plain.append(byte == UInt8(ascii: "+") ? UInt8(ascii: " ") : byte)
                continue
            }
            let digits = rest.prefix(2).compactMap { Character(Unicode.Scalar($0)).hexDigitValue }
            guard digits.count == 2 else { throw PageFailure(400, "a % lacks its two digits") }
            plain.append(UInt8(digits[0] * 16 + digits[1]))
            rest = rest.dropFirst(2)
        }
        guard let text = String(validating: plain, as: UTF8.self) else {
            throw PageFailure(400, "a parameter is not UTF-8")
        }
        guard plain.allSatisfy({ $0 < 0x80 }) || isReadByBrokers(text) else {
            throw PageFailure(400, "a parameter is too long, or has too many combining marks")
        }
        return text
    }

    /// A broker that cannot read a text closes the connection, and so looks as if it were away.
    private static func isReadByBrokers(_ text: String) -> Bool {
        var writer = KafkaWriter()
        writer.writeString(text, flexible: true)
        var reader = KafkaReader(writer.buffer)
        return (try? reader.readString(flexible: true)) != nil
    }

    /// Refuses parameters that mean nothing here.
    func checkParameters(_ known: [String]) throws(PageFailure) {
        guard let other = query.keys.sorted().first(where: { !known.contains($0) }) else { return }
        throw PageFailure(400, "\(path) has no parameter \(other.prefix(40))")
    }

    func text(_ name: String) -> String? { query[name] }

    func required(_ name: String) throws(PageFailure) -> String {
        guard let text = query[name] else { throw PageFailure(400, "\(name) is missing") }
        return text
    }

    /// The name of a topic.
    func topic(_ name: String) throws(PageFailure) -> String { try Self.topicName(required(name)) }

    /// Keeps what no topic is called from the client, which would remember it.
    static func topicName(_ text: String) throws(PageFailure) -> String {
        guard TopicName(text) != nil else {
            throw PageFailure(404, "'\(String(text.unicodeScalars.prefix(100)))' is no topic name")
        }
        return text
    }

    /// A number that is not negative.
    func number<Number: FixedWidthInteger>(_ name: String) throws(PageFailure) -> Number? {
        guard let text = query[name] else { return nil }
        guard let number = Number(text), number >= 0 else {
            throw PageFailure(400, "\(name) has to be a number from 0 to \(Number.max)")
        }
        return number
    }

    func choice<Value: RawRepresentable<String> & CaseIterable>(
        _ name: String,
        default standard: Value
    ) throws(PageFailure) -> Value {
        guard let text = query[name] else { return standard }
        guard let value = Value(rawValue: text) else {
            let known = Value.allCases.map(\.rawValue).joined(separator: ", ")
            throw PageFailure(400, "\(name) has to be one of \(known)")
        }
        return value
    }

    /// The body, which has to be JSON.
    func json<Value: Decodable>() throws(PageFailure) -> Value {
        guard JSONNames.areShort(in: body) else {
            throw PageFailure(400, "a name in the body has more than \(JSONNames.bytesMax) bytes")
        }
        do {
            try body.withUnsafeBytes { try JSONNesting.validate($0) }
            return try JSONDecoder().decode(Value.self, from: Data(body))
        } catch {
            throw PageFailure(400, "the body is not what /api/v1/openapi.json describes")
        }
    }
}
