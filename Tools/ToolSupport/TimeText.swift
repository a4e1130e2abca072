import Glibc

/// A time as people write it: `@2026-12-17T10:00`, `@1781000000000` or `-5min`.
///
/// - Shape: a date may be followed by a time of day, to the minute or better, and by `Z` or an
///   offset such as `+02:00`; without one the machine's time zone counts. `-5min` is five minutes
///   ago, with the units s, min (or m), h, d and w. A number counts milliseconds. One of ten digits
///   is no time: it comes from `date +%s`, and would be a day in 1970. Nor is one of more than 13
///   digits: it counts microseconds or nanoseconds, or comes from `date +%Y%m%d%H%M%S`, and would
///   lie behind all records. Nor are the shorter dates without dashes, such as `@20261217`.
public enum TimeText {
    /// What help and errors show.
    public static let examples =
        "@2026-12-17T10:00, @1781000000000 (milliseconds), "
        + "or -5min (s, min, h, d, w) for a while ago"

    /// Reads a time.
    ///
    /// - Parameter now: milliseconds since 1970.
    /// - Returns: milliseconds since 1970, not negative; nil if the text is no time.
    public static func milliseconds(_ text: String, now: Int64) -> Int64? {
        if text.hasPrefix("-") { return ago(text.dropFirst(), now: now) }
        guard text.hasPrefix("@") else { return nil }
        guard let number = number(text) else { return date(text.dropFirst()) }
        let digits = text.utf8.count - 1
        let isDate = text.hasPrefix("@20") && (digits == 8 || digits == 12)
        guard number < 10_000_000_000_000, !isDate else { return nil }
        return (1_000_000_000...9_999_999_999).contains(number) ? nil : number
    }

    /// Whether a text is a time more than a day after `now`.
    ///
    /// That comes from a wrong year, or from `date -d '7 days'` without `ago`. A day leaves room
    /// for time zones and wrong clocks.
    public static func isFarAhead(_ text: String, now: Int64) -> Bool {
        guard let time = milliseconds(text, now: now) else { return false }
        return time - now > 86_400_000
    }

    /// The time that a date without dashes may stand for: `@2026-12-17` for `20261217`.
    ///
    /// - Shape: hour, minute and second may follow, each of two digits.
    /// - Returns: nil if the text is no such date of this century.
    public static func withDashes(_ text: String) -> String? {
        let form = #/(20\d\d)(\d\d)(\d\d)(\d\d)?(\d\d)?(\d\d)?/#
        guard let match = text.wholeMatch(of: form)?.output else { return nil }
        var time = "@\(match.1)-\(match.2)-\(match.3)"
        if let hour = match.4 { time += "T\(hour):\(match.5 ?? "00")" }
        if let second = match.6 { time += ":\(second)" }
        return date(time.dropFirst()) == nil ? nil : time
    }

    /// The number of a text such as `@1781000000`, whatever its unit.
    static func number(_ text: String) -> Int64? {
        let digits = text.dropFirst()
        return text.hasPrefix("@") && digits.utf8.allSatisfy(isDigit) ? Int64(digits) : nil
    }

    private static let units: [String: Int64] = [
        "s": 1_000, "min": 60_000, "m": 60_000, "h": 3_600_000, "d": 86_400_000, "w": 604_800_000,
    ]

    private static func ago(_ text: Substring, now: Int64) -> Int64? {
        let digits = text.prefix { $0.isASCII && $0.isNumber }
        guard let unit = units[String(text.dropFirst(digits.count))], let count = Int64(digits)
        else { return nil }
        let (span, overflow) = count.multipliedReportingOverflow(by: unit)
        return overflow || span > now ? nil : now - span
    }

    private static func isDigit(_ byte: UInt8) -> Bool {
        (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte)
    }

    private static func date(_ text: Substring) -> Int64? {
        let form =
            #/
            (\d{4})-(\d\d)-(\d\d)
            (?:[T\x20](\d\d):(\d\d)(?::(\d\d)(?:\.(\d{1,3}))?)?(Z|[+\-][01]\d:[0-5]\d)?)?
            /#
        guard let match = text.wholeMatch(of: form)?.output else { return nil }
        func number(_ part: Substring?) -> Int32 { part.flatMap { Int32($0) } ?? 0 }
        var parts = tm()
        parts.tm_year = number(match.1) - 1900
        parts.tm_mon = number(match.2) - 1
        parts.tm_mday = number(match.3)
        parts.tm_hour = number(match.4)
        parts.tm_min = number(match.5)
        parts.tm_sec = number(match.6)
        // The C library decides whether it is summer.
        parts.tm_isdst = -1
        let given = parts
        var seconds = match.8 == nil ? mktime(&parts) : timegm(&parts)
        if match.8 == nil { seconds = firstOccurrence(of: seconds, ahead: zoneOffset(at:)) }
        // It would take the 31st of February for a day in March; an hour that a change of the
        // clocks leaves out is the next one.
        guard given.tm_mon == parts.tm_mon, given.tm_mday == parts.tm_mday, given.tm_hour < 24,
            given.tm_min < 60, given.tm_sec < 60
        else { return nil }
        let fraction = match.7.map { $0 + String(repeating: "0", count: 3 - $0.count) }
        let time = Int64(seconds) * 1_000 + Int64(number(fraction.map { Substring($0) }))
        let shifted = time - offset(match.8)
        return shifted < 0 ? nil : shifted
    }

    /// The first moment at which clocks showed the same; they show an hour twice when put back.
    ///
    /// The C library takes either. With the first one, a trim deletes less and a reader skips less.
    /// - Parameter ahead: how many seconds the zone is ahead at a moment.
    static func firstOccurrence(of seconds: Int, ahead: (Int) -> Int) -> Int {
        let before = ahead(seconds - 86_400)
        let earlier = seconds - (before - ahead(seconds))
        return earlier < seconds && ahead(earlier) == before ? earlier : seconds
    }

    /// Seconds that this machine's zone is ahead at a moment.
    private static func zoneOffset(at seconds: Int) -> Int {
        var time = time_t(seconds)
        var parts = tm()
        guard localtime_r(&time, &parts) != nil else { return 0 }
        return Int(parts.tm_gmtoff)
    }

    /// Milliseconds that `+02:00` is ahead.
    private static func offset(_ zone: Substring?) -> Int64 {
        guard let zone, zone != "Z", let hours = Int64(zone.dropFirst().prefix(2)),
            let minutes = Int64(zone.suffix(2))
        else { return 0 }
        return (hours * 60 + minutes) * (zone.first == "-" ? -60_000 : 60_000)
    }
}
