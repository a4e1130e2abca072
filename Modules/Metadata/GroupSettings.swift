/// What holds for one consumer group or share group, as numbers and cases.
///
/// ``GroupConfig`` has the keys, the defaults and the limits.
public struct GroupSettings: Equatable, Sendable {
    /// How long a member of a consumer group stays without a heartbeat; milliseconds.
    public var consumerSessionTimeoutMs: Int32
    /// How often members of a consumer group send a heartbeat; milliseconds.
    public var consumerHeartbeatIntervalMs: Int32
    /// How long a member of a share group stays without a heartbeat; milliseconds.
    public var shareSessionTimeoutMs: Int32
    /// How often members of a share group send a heartbeat; milliseconds.
    public var shareHeartbeatIntervalMs: Int32
    /// How long a member holds a record; milliseconds.
    public var shareRecordLockDurationMs: Int32
    /// Where a share group begins in a partition that it has not read yet.
    public var shareAutoOffsetReset: ShareOffsetReset
    /// Whether a share group gets no records of open or aborted transactions.
    public var shareReadsCommitted: Bool
    /// How often a record is delivered before it is given up.
    public var shareDeliveryCountLimit: Int16
    /// How many records of one partition a share group can have in flight.
    public var sharePartitionMaxRecordLocks: Int32

    /// The settings of a group that has none of its own.
    public static let defaults = GroupSettings()

    /// Reads the values that were set, and takes the defaults for the rest.
    public init(_ configs: TopicConfigs = .defaults) {
        func integer(_ config: GroupConfig) -> Int32 { config.integer(in: configs) }
        consumerSessionTimeoutMs = integer(.consumerSessionTimeoutMs)
        consumerHeartbeatIntervalMs = integer(.consumerHeartbeatIntervalMs)
        shareSessionTimeoutMs = integer(.shareSessionTimeoutMs)
        shareHeartbeatIntervalMs = integer(.shareHeartbeatIntervalMs)
        shareRecordLockDurationMs = integer(.shareRecordLockDurationMs)
        shareAutoOffsetReset =
            configs[GroupConfig.shareAutoOffsetReset.name].flatMap { ShareOffsetReset($0) }
            ?? .latest
        shareReadsCommitted = configs[GroupConfig.shareIsolationLevel.name] == "read_committed"
        shareDeliveryCountLimit = Int16(clamping: integer(.shareDeliveryCountLimit))
        sharePartitionMaxRecordLocks = integer(.sharePartitionMaxRecordLocks)
    }
}

/// Where a share group begins in a partition that it has not read yet.
public enum ShareOffsetReset: Equatable, Sendable {
    /// At the first record.
    case earliest
    /// After the last record.
    case latest
    /// At the first record that is not older than this.
    case byDuration(milliseconds: Int64)

    /// Reads `earliest`, `latest`, or `by_duration:` with a duration of ISO 8601 such as `P1DT2H`.
    public init?(_ text: String) {
        let prefix = "by_duration:"
        if text == "earliest" {
            self = .earliest
        } else if text == "latest" {
            self = .latest
        } else if text.hasPrefix(prefix),
            let time = Self.milliseconds(text.dropFirst(prefix.count).uppercased())
        {
            self = .byDuration(milliseconds: time)
        } else {
            return nil
        }
    }

    /// Reads days, hours, minutes and seconds; only seconds may have a fraction, as in Java.
    private static func milliseconds(_ text: String) -> Int64? {
        guard text.first == "P", text.count > 1, text.last != "T" else { return nil }
        var units: ArraySlice<(letter: Character, length: Double)> = [("D", 86_400_000)]
        var (total, number, hasTime) = (0.0, "", false)
        for character in text.dropFirst() {
            if character == "." || (character.isASCII && character.isNumber) {
                number.append(character)
            } else if character == "T", number.isEmpty, !hasTime {
                hasTime = true
                units = [("H", 3_600_000), ("M", 60_000), ("S", 1_000)]
            } else {
                guard let place = units.firstIndex(where: { $0.letter == character }),
                    character == "S" || !number.contains("."), let count = Double(number)
                else { return nil }
                total += count * units[place].length
                (units, number) = (units[(place + 1)...], "")
            }
        }
        // A thousand years are enough, and can be subtracted from any time of day.
        return number.isEmpty && total <= 31_536_000_000_000 ? Int64(total.rounded()) : nil
    }
}
