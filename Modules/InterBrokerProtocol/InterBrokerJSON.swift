import FoundationEssentials
public import Model
public import NIOCore

/// Why JSON could not be read or written.
public enum InterBrokerCodingError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The bytes are not JSON, or not a JSON object.
    case notJSON
    /// The text is nested too deeply, so it was not decoded.
    case refused(JSONNestingError)
    /// The text has a long row of combining marks, so it was not decoded.
    case tooManyMarks
    /// A field is missing; its JSON name.
    case missingField(String)
    /// A field has a value of the wrong type or out of range; its JSON name.
    case invalidField(String)
    /// A number is too large for its field; the field is not known.
    case numberOutOfRange
    /// A value cannot be written as JSON.
    case notEncodable(String)

    /// A sentence for the log and for the answer.
    public var description: String {
        switch self {
        case .notJSON: "not JSON"
        case .refused(let error): error.description
        case .tooManyMarks: "more than \(CombiningMarks.inRowMax) combining marks in a row"
        case .missingField(let name): "missing field: \(name)"
        case .invalidField(let name): "invalid field: \(name)"
        case .numberOutOfRange: "number out of range"
        case .notEncodable(let reason): "not encodable: \(reason)"
        }
    }
}

/// Reads and writes the JSON of requests and answers: UTF-8, sorted keys, unknown fields ignored.
public enum InterBrokerJSON {
    /// Reads a value; the error names the missing or wrong field.
    public static func decode<Value: Decodable>(
        _ type: Value.Type,
        from bytes: ByteBuffer
    ) throws(InterBrokerCodingError) -> Value {
        do {
            try bytes.withUnsafeReadableBytes { try JSONNesting.validate($0) }
            return try JSONDecoder().decode(type, from: Data(bytes.readableBytesView))
        } catch let error as JSONNestingError {
            throw .refused(error)
        } catch let error as DecodingError {
            throw reason(of: error, in: bytes)
        } catch {
            throw .notJSON
        }
    }

    /// Reads the common fields of a request, which anybody may have sent.
    public static func header(
        of bytes: ByteBuffer
    ) throws(InterBrokerCodingError) -> RequestHeader {
        let isCheap = bytes.withUnsafeReadableBytes { CombiningMarks.areFew(in: $0) }
        guard isCheap else { throw .tooManyMarks }
        return try decode(RequestHeader.self, from: bytes)
    }

    /// Writes a value with sorted keys.
    public static func encode(
        _ value: some Encodable
    ) throws(InterBrokerCodingError) -> ByteBuffer {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        do {
            return ByteBuffer(bytes: try encoder.encode(value))
        } catch {
            throw .notEncodable("\(error)")
        }
    }

    /// Whether a text that passed `JSONNesting.validate` is an object.
    private static func isObject(_ bytes: ByteBuffer) -> Bool {
        (try? JSONDecoder().decode(ObjectOfAnyFields.self, from: Data(bytes.readableBytesView)))
            != nil
    }

    private static func reason(
        of error: DecodingError,
        in bytes: ByteBuffer
    ) -> InterBrokerCodingError {
        switch error {
        case .keyNotFound(let key, let context): .missingField(path(context.codingPath + [key]))
        case .valueNotFound(_, let context): .missingField(path(context.codingPath))
        case .typeMismatch(_, let context):
            context.codingPath.isEmpty ? .notJSON : .invalidField(path(context.codingPath))
        case .dataCorrupted(let context):
            if !context.codingPath.isEmpty {
                .invalidField(path(context.codingPath))
            } else if isObject(bytes) {
                // The decoder reports a number that is too large like bad JSON, without its place.
                .numberOutOfRange
            } else {
                .notJSON
            }
        @unknown default: .notJSON
        }
    }

    /// The path of a field, for example `topics[2].name`.
    private static func path(_ keys: [any CodingKey]) -> String {
        var text = ""
        for key in keys {
            if let index = key.intValue {
                text += "[\(index)]"
            } else {
                text += text.isEmpty ? key.stringValue : ".\(key.stringValue)"
            }
        }
        return text
    }
}

/// Any JSON object.
private struct ObjectOfAnyFields: Decodable {
    private enum CodingKeys: CodingKey {}

    init(from decoder: any Decoder) throws {
        _ = try decoder.container(keyedBy: CodingKeys.self)
    }
}

extension Refusal {
    /// The answer to a request with JSON that cannot be read.
    public init(_ error: InterBrokerCodingError) { self.init(error.description) }
}
