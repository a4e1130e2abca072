import Cryptography

/// The attributes of a SCRAM message: `a=value`, with commas between them.
///
/// - Source: RFC 5802, section 7.
struct ScramText {
    private var rest: Substring

    /// Takes a message apart; messages are short, and text.
    init(_ message: [UInt8]) throws(ScramError) {
        guard message.count <= Self.bytesMax, LoginUsers.isQuickToCompare(message) else {
            throw .malformed("it is too long")
        }
        guard let text = String(validating: message, as: UTF8.self),
            text.utf8.allSatisfy({ $0 >= 32 && $0 != 127 })
        else { throw .malformed("it is no text, or has control characters") }
        rest = text[...]
    }

    /// The longest message, in bytes; those of known clients have a few hundred.
    static let bytesMax = 4_096
    /// The longest nonce of one side, in bytes.
    static let nonceBytesMax = 256

    /// What has not been read yet.
    var remaining: Substring { rest }

    /// Whether everything was read.
    var isAtEnd: Bool { rest.isEmpty }

    /// Reads up to the next comma, or to the end.
    mutating func field() -> Substring {
        // Not by characters: a comma can be one character together with its neighbor.
        let scalars = rest.unicodeScalars
        let end = scalars.firstIndex(of: ",") ?? scalars.endIndex
        let next = end == scalars.endIndex ? end : scalars.index(after: end)
        rest = Substring(scalars[next...])
        return Substring(scalars[..<end])
    }

    /// Reads the value of the attribute that has to come next.
    mutating func value(_ name: Character) throws(ScramError) -> Substring {
        let field = field()
        if field.hasPrefix("m=") {
            // The standard reserves it for what a message cannot be understood without.
            throw .unsupported("the extension \(field.prefix(64))")
        }
        guard field.first == name, field.dropFirst().first == "=" else {
            throw .malformed("\(name)= is missing")
        }
        return field.dropFirst(2)
    }

    /// Reads bytes in Base64.
    mutating func bytes(_ name: Character) throws(ScramError) -> [UInt8] {
        guard let bytes = Base64.standard.decode(try value(name)) else {
            throw .malformed("\(name)= is no Base64")
        }
        return bytes
    }

    /// Reads a nonce: printable ASCII.
    mutating func nonce(atMost bytesMax: Int = nonceBytesMax) throws(ScramError) -> String {
        let text = try value("r")
        guard !text.isEmpty, text.utf8.count <= bytesMax,
            text.utf8.allSatisfy({ (0x21...0x7e).contains($0) })
        else { throw .malformed("its nonce is none") }
        return String(text)
    }

    /// A new nonce, of 24 random bytes.
    static func newNonce() -> String { Base64.standard.encode([UInt8](randomCount: 24)) }

    /// Writes a name, in which commas and equals signs mean something else.
    static func escaped(_ name: String) -> String {
        var text = ""
        for character in name.unicodeScalars {
            switch character {
            case ",": text += "=2C"
            case "=": text += "=3D"
            default: text.unicodeScalars.append(character)
            }
        }
        return text
    }

    /// Reads such a name; nil if an equals sign stands alone.
    static func unescaped(_ text: Substring) -> String? {
        let parts = Array(text.utf8)
            .split(separator: UInt8(ascii: "="), omittingEmptySubsequences: false)
        var name = String(decoding: parts[0], as: UTF8.self)
        for part in parts.dropFirst() {
            switch String(decoding: part.prefix(2), as: UTF8.self) {
            case "2C": name += ","
            case "3D": name += "="
            default: return nil
            }
            name += String(decoding: part.dropFirst(2), as: UTF8.self)
        }
        return name
    }
}

/// Why a SCRAM exchange ends.
public enum ScramError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The message is none of SCRAM's.
    case malformed(String)
    /// The other side wants something that is not done here.
    case unsupported(String)
    /// The message belongs to another exchange.
    case wrongNonce
    /// The client does not know the password.
    case wrongProof
    /// The server does not know the user, whatever it says.
    case wrongSignature
    /// The server wants too few or too many rounds.
    case wrongIterations(Int)
    /// The server refuses the client.
    case refused(String)

    /// A sentence for the log.
    public var description: String {
        switch self {
        case .malformed(let reason): "malformed SCRAM message: \(reason)"
        case .unsupported(let what): "\(what) is not supported"
        case .wrongNonce: "the nonce is that of another exchange"
        case .wrongProof: "wrong password"
        case .wrongSignature: "the server does not know the user's keys"
        case .wrongIterations(let count): "the server asks for \(count) iterations"
        case .refused(let reason): "the server refuses: \(reason)"
        }
    }
}
