import Glibc
import Model

/// The body of the answer to a GET, if its status is 200; no redirection is followed.
///
/// It speaks HTTP/1.0, whose answers come in no chunks.
func httpGet(
    _ address: Address,
    _ path: String,
    _ values: CheckBackRunner.Values,
    until deadline: ContinuousClock.Instant
) throws(CheckBackError) -> [UInt8] {
    let socket = try connect(to: address, until: deadline)
    defer { close(socket) }
    let query = values.map { "\($0.name)=\(escaped($0.value))" }.joined(separator: "&")
    let target = path + (path.contains { $0 == "?" } ? "&" : "?") + query
    var request = Array(
        "GET \(target) HTTP/1.0\r\nHost: \(address)\r\nUser-Agent: martlet\r\n\r\n".utf8
    )
    while !request.isEmpty {
        try wait(for: POLLOUT, on: socket, until: deadline)
        let count = send(socket, request, request.count, Int32(MSG_NOSIGNAL))
        if count < 0, errno != EINTR, errno != EAGAIN {
            throw CheckBackError("\(address) could not be asked", code: errno)
        }
        request.removeFirst(max(count, 0))
    }
    let bytes = try readAll(socket, until: deadline) { HTTPAnswer($0)?.isComplete == true }
    guard let answer = HTTPAnswer(bytes), answer.body.count >= answer.length ?? 0 else {
        throw CheckBackError("\(address) gave no whole answer of HTTP")
    }
    guard answer.status == 200 else {
        throw CheckBackError("\(address) answered with status \(answer.status)")
    }
    return answer.body
}

/// What is needed of an answer.
private struct HTTPAnswer {
    let status: Int
    /// As its header `Content-Length` says.
    let length: Int?
    let body: [UInt8]

    /// Whether nothing more will come, though the server may keep the connection.
    var isComplete: Bool { length.map { body.count >= $0 } ?? false }

    /// Nil unless the bytes begin with a whole head.
    init?(_ bytes: [UInt8]) {
        guard let end = bytes.indices.first(where: { bytes[$0...].starts(with: [13, 10, 13, 10]) })
        else { return nil }
        let lines = bytes[..<end].split { $0 == 13 || $0 == 10 }.map {
            String(decoding: $0, as: UTF8.self).lowercased()
        }
        let words = lines.first?.split(separator: " ") ?? []
        guard words.count >= 2, words[0].hasPrefix("http/1."), let status = Int(words[1]) else {
            return nil
        }
        let name = "content-length:"
        self.status = status
        length = lines.first { $0.hasPrefix(name) }.flatMap {
            Int($0.dropFirst(name.count).filter { $0 != " " })
        }
        body = Array(bytes[(end + 4)...])
    }
}

private func escaped(_ text: String) -> String {
    text.utf8.map { byte in
        let letter = Character(Unicode.Scalar(byte))
        let isPlain = byte < 128 && (letter.isLetter || letter.isNumber || "-._".contains(letter))
        return isPlain ? String(letter) : (byte < 16 ? "%0" : "%") + String(byte, radix: 16)
    }.joined()
}

/// A socket that is connected to the first of a host's addresses that takes it.
private func connect(
    to address: Address,
    until deadline: ContinuousClock.Instant
) throws(CheckBackError) -> Int32 {
    var hints = addrinfo()
    hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
    var list: UnsafeMutablePointer<addrinfo>?
    guard getaddrinfo(address.host, "\(address.port)", &hints, &list) == 0, let first = list else {
        throw CheckBackError("the host \(address.host) was not found")
    }
    defer { freeaddrinfo(first) }
    var code = ECONNREFUSED
    for one in sequence(first: first, next: { $0.pointee.ai_next }) {
        let kind = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)
        let socket = Glibc.socket(one.pointee.ai_family, kind, 0)
        guard socket >= 0 else {
            code = errno
            continue
        }
        code = Glibc.connect(socket, one.pointee.ai_addr, one.pointee.ai_addrlen) == 0 ? 0 : errno
        if code == EINPROGRESS {
            code = ETIMEDOUT
            // A silent address must leave time for the next ones.
            let left = ContinuousClock.now.duration(to: deadline)
            let end = one.pointee.ai_next == nil ? deadline : deadline - left / 2
            if (try? wait(for: POLLOUT, on: socket, until: end)) != nil {
                var size = socklen_t(MemoryLayout<Int32>.size)
                getsockopt(socket, SOL_SOCKET, SO_ERROR, &code, &size)
            }
        }
        if code == 0 { return socket }
        close(socket)
    }
    throw CheckBackError("\(address) could not be reached", code: code)
}
