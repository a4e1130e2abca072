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
}
