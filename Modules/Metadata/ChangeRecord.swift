public import Model

/// Who wanted a command, and when its leader wrote it.
public struct CommandOrigin: Equatable, Sendable {
    /// Milliseconds since 1970, by the clock of the controller that led.
    public var time: Int64
    /// The client's user; nil if the cluster itself wanted it, or if nobody noted it.
    public var requester: Requester?

    /// Describes an origin.
    public init(time: Int64 = 0, requester: Requester? = nil) {
        self.time = time
        self.requester = requester
    }
}

/// Who changed what, and when: a line of the audit as the controllers keep it.
///
/// - Shape: JSON; what is nil is left out.
public struct ChangeRecord: Codable, Equatable, Sendable {
    /// What was changed.
    public enum Kind: String, Codable, Sendable {
        case topicCreated
        case topicDeleted
        case topicAltered
        case settingChanged
        case quotaChanged
        case userChanged
        case accessRulesChanged
        /// Brokers, controllers, or where replicas are: the journal has several lines about it, in
        /// other words than `text`.
        case clusterChanged

        /// Reads a kind; one of a later release counts as `clusterChanged`.
        public init(from decoder: any Decoder) throws {
            let name = try decoder.singleValueContainer().decode(String.self)
            self = Kind(rawValue: name) ?? .clusterChanged
        }
    }

    /// The version of the metadata that it made: no other change has it.
    public var version: MetadataVersion
    /// Milliseconds since 1970.
    public var time: Int64
    /// What was changed.
    public var kind: Kind
    /// The user who wanted it, such as `User:alice`; nil if the cluster itself did.
    public var principal: String?
    /// The address from which that user called.
    public var address: String?
    /// What was done, by Kafka's name.
    public var operation: String
    /// With what, for example `Topic orders`.
    public var resource: String
    /// The topic, if it is about one.
    public var topic: String?
    /// A sentence for people: the line in the journal.
    public var text: String

    /// The most bytes of `text` before the name of the user; what is longer is cut.
    ///
    /// A line of the journal takes 16 KiB.
    public static let textBytesMax = 15 << 10

    /// Makes a record from its fields.
    public init(
        version: MetadataVersion,
        kind: Kind,
        from origin: CommandOrigin,
        _ operation: AccessOperation,
        _ resource: AccessResource,
        _ text: String
    ) {
        self.version = version
        self.kind = kind
        time = origin.time
        principal = origin.requester?.principal.description
        address = origin.requester?.address
        self.operation = operation.description
        self.resource = resource.description
        topic = resource.kind == .topic ? resource.name : nil
        let cut =
            text.utf8.count <= Self.textBytesMax
            ? text : String(decoding: text.utf8.prefix(Self.textBytesMax), as: UTF8.self) + "..."
        // The words are the journal's line, and whoever reads that wants to know who it was.
        let place = address.map { " at \($0)" } ?? ""
        self.text = cut + (principal.map { " (\($0)\(place))" } ?? "")
    }

    /// Reads a record.
    public init(json: String) throws(MetadataError) {
        self = try MetadataJSON.decode(ChangeRecord.self, from: Array(json.utf8))
    }

    /// The record as JSON text.
    public var json: String { String(decoding: MetadataJSON.encode(self), as: UTF8.self) }
}
