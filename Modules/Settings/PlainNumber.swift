/// Times and sizes with a unit, in the plain numbers that the settings of topics take.
public enum PlainNumber {
    /// There is no `m`: a retention of `6m` may be meant as months, and would delete the records.
    private static let times: [(name: String, milliseconds: Int64)] = [
        ("ms", 1), ("s", 1_000), ("min", 60_000), ("h", 3_600_000), ("d", 86_400_000),
    ]

    /// What a setting gets: `604800000` for `retention.ms` and `7d`, `104857600` for
    /// `segment.bytes` and `100MiB`.
    ///
    /// The end of a setting's name tells its unit, as in `retention.ms` and `producer_byte_rate`.
    /// Any other text stays as it is: the cluster will say what is wrong with it.
    public static func text(_ written: String, for setting: String) -> String {
        if setting.hasSuffix(".bytes") || setting.hasSuffix("_byte_rate") {
            return ByteSize.parse(written).map(String.init) ?? written
        }
        guard setting.hasSuffix(".ms"),
            let unit = times.first(where: { written.hasSuffix($0.name) }),
            let count = Int64(written.dropLast(unit.name.count)), count >= 0
        else { return written }
        let (milliseconds, overflow) = count.multipliedReportingOverflow(by: unit.milliseconds)
        return overflow ? written : String(milliseconds)
    }

    /// Why a retention without a unit is hardly meant as it is written; nil if it may be.
    ///
    /// Numbers below 1,000 count days or hours, except those with which scripts empty a topic.
    /// Whole days in seconds, such as 604800, would keep the records for minutes, and whole
    /// hours, such as 3600, for seconds. And 0, also of bytes, means "no limit" in other systems.
    public static func doubt(about written: String, for setting: String) -> String? {
        // The cluster takes a number with blanks around it.
        let written = written.filter { !$0.isWhitespace }
        let isTime = setting == "retention.ms" || setting == "log.retention.ms"
        let isSize = setting == "retention.bytes" || setting == "log.retention.bytes"
        guard isTime || isSize, let count = Int64(written) else { return nil }
        if count == 0 {
            let zero = isTime ? "0ms" : "0KiB"
            return "\(setting)=\(written) deletes all records. "
                + "Write -1 for no limit, or \(zero) if that is meant"
        }
        guard isTime, count > 1 else { return nil }
        let purges: [Int64] = [10, 100, 500]
        let isSmall = count < 1_000 && !purges.contains(count)
        let isSeconds = count.isMultiple(of: 86_400) && !count.isMultiple(of: 60_000)
        let isHours = count.isMultiple(of: 3_600) && !count.isMultiple(of: 1_000)
        // Beyond ten years in seconds, the number is a sound one of milliseconds.
        guard isSmall || isSeconds || isHours, count <= 315_360_000 else { return nil }
        let long = isSeconds ? "\(count / 86_400)d" : "\(count / 3_600)h"
        let meant = isSmall ? "\(count)d or \(count)h" : long
        return "\(setting)=\(written) deletes records after \(count) milliseconds. "
            + "Write a unit: \(meant), or \(count)ms if that is meant"
    }
}
