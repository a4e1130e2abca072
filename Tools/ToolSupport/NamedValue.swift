import ArgumentParser
import Settings

/// A setting or a limit as it is typed: `NAME=VALUE`.
///
/// The value may be a time or a size with a unit; the cluster gets a plain number.
public struct NamedValue: ExpressibleByArgument, Sendable {
    /// What stands before the first `=`; not empty.
    public let name: String
    /// What the cluster gets.
    public let value: String
    /// Why the value is surely not what was meant.
    let doubt: String?

    /// Reads `NAME=VALUE`; nil without a name or without `=`.
    public init?(argument: String) {
        let parts = argument.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        guard parts.count == 2, !parts[0].isEmpty else { return nil }
        name = String(parts[0])
        value = PlainNumber.text(String(parts[1]), for: name)
        doubt = PlainNumber.doubt(about: String(parts[1]), for: name)
    }

    /// What help and manual say of values.
    public static let units = """
        A setting in ms takes s, min, h and d, too, and one in bytes KiB, MiB and GiB: \
        retention.ms=7d, segment.bytes=100MiB.
        """

    /// Refuses values that are surely not meant, and two different orders for one name.
    ///
    /// Only one of the two could count. `cleanup.policy=compact` and then `cleanup.policy=delete`
    /// looks like both, and would be the second alone.
    ///
    /// - Parameter reset: names that the same command puts back to their default.
    /// - Throws: `ValidationError`.
    public static func check(_ values: [NamedValue], reset: [String] = []) throws {
        var given: [String: String] = [:]
        for entry in values {
            if let doubt = entry.doubt { throw ValidationError(doubt) }
            let name = printable(entry.name)
            guard !reset.contains(entry.name) else {
                throw ValidationError("\(name) is both set and reset: leave out one of the two")
            }
            guard given[entry.name, default: entry.value] == entry.value else {
                throw ValidationError("\(name) is given twice, with different values: give it once")
            }
            given[entry.name] = entry.value
        }
    }
}
