/// How long the names in JSON from strangers may be.
///
/// A decoder hashes every name of an object, also one that nobody asks for. Swift sorts the
/// combining marks of a text for that, which takes seconds for a name of 250 KB.
public enum JSONNames {
    /// The longest name that is accepted, in bytes as it is written.
    public static let bytesMax = 256

    /// Whether no name is longer than ``bytesMax``; says nothing about whether the text is JSON.
    public static func areShort(in text: [UInt8]) -> Bool {
        var (isInString, isEscaped, length) = (false, false, 0)
        for byte in text {
            if isInString, !isEscaped, byte == UInt8(ascii: "\"") {
                isInString = false
            } else if isInString {
                isEscaped = !isEscaped && byte == UInt8(ascii: "\\")
                length += 1
            } else if byte == UInt8(ascii: "\"") {
                (isInString, length) = (true, 0)
            } else if byte == UInt8(ascii: ":"), length > bytesMax {
                return false
            }
        }
        return true
    }

    /// How many names the outermost object of a JSON text has; one that is repeated counts again.
    static func count(in text: [UInt8]) -> Int {
        var (isInString, isEscaped, depth, count) = (false, false, 0, 0)
        for byte in text {
            if isInString {
                isInString = isEscaped || byte != UInt8(ascii: "\"")
                isEscaped = !isEscaped && byte == UInt8(ascii: "\\")
                continue
            }
            switch byte {
            case UInt8(ascii: "\""): isInString = true
            case UInt8(ascii: "{"): depth += 1
            case UInt8(ascii: "}"): depth -= 1
            case UInt8(ascii: ":") where depth == 1: count += 1
            default: break
            }
        }
        return count
    }
}
