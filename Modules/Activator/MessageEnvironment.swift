import FoundationEssentials
import KafkaClient
import RecordBatch

/// The environment of a message's unit, as a file for `EnvironmentFile=`.
///
/// Keys and headers are a stranger's bytes. Every name begins with `MARTLET_`, so none can be
/// `PATH` or `LD_PRELOAD`, and every value stays between its quotes on one line.
enum MessageEnvironment {
    /// The most bytes of the file; the kernel takes 128 KiB for one variable.
    static let bytesMax = 96 << 10
    /// The most headers; systemd compares each variable with all others.
    static let headersMax = 500

    /// The file; nil if the key and the headers are too large for it.
    static func file(of message: SharedRecord) -> [UInt8]? {
        let record = message.record
        guard record.packedHeaders.count <= headersMax else { return nil }
        var lines = [
            "MARTLET_TOPIC=\(message.partition.topic)",
            "MARTLET_PARTITION=\(message.partition.partition)",
            "MARTLET_OFFSET=\(record.offset)",
            "MARTLET_TIMESTAMP=\(record.timestamp)",
            "MARTLET_DELIVERY_COUNT=\(message.deliveryCount)",
        ]
        if record.value == nil { lines.append("MARTLET_VALUE_IS_NULL=1") }
        var values: [String: [UInt8]] = [:]
        values["KEY"] = record.key
        for header in record.packedHeaders {
            guard header.key.count <= bytesMax else { return nil }
            // Of two headers with one name the last one counts, as in Kafka's clients.
            values["HEADER_\(name(header.key))"] = header.value ?? []
        }
        var size = 0
        for (name, value) in values.sorted(by: { $0.key < $1.key }) {
            size += name.utf8.count + value.count
            guard size <= bytesMax else { return nil }
            lines.append(line(name, value))
        }
        let file = Array((lines.joined(separator: "\n") + "\n").utf8)
        return file.count <= bytesMax ? file : nil
    }

    private static func name(_ key: [UInt8]) -> String {
        let letters = key.map { byte in
            switch Unicode.Scalar(byte) {
            case "A"..."Z", "0"..."9": byte
            case "a"..."z": byte - 32
            default: UInt8(ascii: "_")
            }
        }
        return String(decoding: letters, as: UTF8.self)
    }

    private static func line(_ name: String, _ value: [UInt8]) -> String {
        // systemd refuses the whole file for one byte that is no text.
        guard let text = String(validating: value, as: UTF8.self),
            text.unicodeScalars.allSatisfy(isText)
        else { return "MARTLET_BASE64_\(name)=\(Data(value).base64EncodedString())" }
        var quoted = String.UnicodeScalarView()
        for scalar in text.unicodeScalars {
            if "\"\\`$".unicodeScalars.contains(scalar) { quoted.append("\\") }
            quoted.append(scalar)
        }
        return "MARTLET_\(name)=\"\(String(quoted))\""
    }

    /// Neither a control character, nor what Unicode calls a noncharacter.
    private static func isText(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.value {
        case 0..<0x20, 0x7f..<0xa0, 0xfdd0...0xfdef: false
        default: scalar.value & 0xfffe != 0xfffe
        }
    }
}
