/// The arguments of a program as the kernel has handed them over.
///
/// `CommandLine.arguments` puts U+FFFD for all that is not UTF-8. A path would then lead to another
/// file, and different names would be the same. So every program looks at the bytes first.
public enum ArgumentBytes {
    /// A sentence about the first argument that is not UTF-8; nil if there is none.
    ///
    /// - Parameters:
    ///   - count: `CommandLine.argc`.
    ///   - vector: `CommandLine.unsafeArgv`; the program's own name is not looked at.
    public static func refusal(
        _ count: Int32,
        _ vector: UnsafeMutablePointer<UnsafeMutablePointer<Int8>?>
    ) -> String? {
        for position in stride(from: 1, to: Int(count), by: 1) {
            guard let start = vector[position] else { break }
            var bytes: [UInt8] = []
            while start[bytes.count] != 0 { bytes.append(UInt8(bitPattern: start[bytes.count])) }
            if let sentence = refusal(of: bytes) { return sentence }
        }
        return nil
    }

    /// The same for one argument.
    public static func refusal(of bytes: [UInt8]) -> String? {
        guard String(validating: bytes, as: UTF8.self) == nil else { return nil }
        var shown = ""
        for byte in bytes {
            if byte >= 0x20, byte < 0x7F {
                shown.unicodeScalars.append(Unicode.Scalar(byte))
            } else {
                shown += byte < 0x10 ? "\\x0" : "\\x"
                shown += String(byte, radix: 16)
            }
        }
        return "the argument '\(shown)' is not UTF-8"
    }
}
