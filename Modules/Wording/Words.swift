/// Numbers as people read them.
public enum Words {
    /// `1 topic`, `2 topics`.
    public static func count(_ number: Int, _ noun: String, plural: String? = nil) -> String {
        "\(grouped(number)) \(number == 1 ? noun : plural ?? noun + "s")"
    }

    /// `1,2,4`, or `-` for nothing.
    public static func list(_ numbers: [Int32]) -> String {
        numbers.isEmpty ? "-" : numbers.map(String.init).joined(separator: ",")
    }

    /// `0-4,7` for numbers in order, or `-` for nothing.
    public static func ranges(_ numbers: [Int32]) -> String {
        var ranges: [ClosedRange<Int32>] = []
        for number in numbers {
            if let last = ranges.last, last.upperBound < .max, last.upperBound + 1 == number {
                ranges[ranges.count - 1] = last.lowerBound...number
            } else {
                ranges.append(number...number)
            }
        }
        guard !ranges.isEmpty else { return "-" }
        return ranges.map { range in
            range.count == 1 ? "\(range.lowerBound)" : "\(range.lowerBound)-\(range.upperBound)"
        }.joined(separator: ",")
    }

    /// `1,234,567`.
    public static func grouped(_ number: Int) -> String {
        let digits = Array(String(number.magnitude))
        var text = ""
        for (position, digit) in digits.enumerated() {
            if position > 0, (digits.count - position) % 3 == 0 { text += "," }
            text.append(digit)
        }
        return number < 0 ? "-" + text : text
    }

    /// A number with so many digits behind the point.
    public static func fixed(_ number: Double, _ digits: Int) -> String {
        guard number.isFinite, number.magnitude < 1e15 else { return "\(number)" }
        var scale = 1.0
        for _ in 0..<digits { scale *= 10 }
        let scaled = (number.magnitude * scale).rounded()
        let whole = Int(scaled / scale)
        let sign = number < 0 && scaled > 0 ? "-" : ""
        guard digits > 0 else { return "\(sign)\(whole)" }
        let rest = String(Int(scaled - Double(whole) * scale))
        let zeros = String(repeating: "0", count: max(0, digits - rest.count))
        return "\(sign)\(whole).\(zeros)\(rest)"
    }

    /// Seconds as `5 s` or `0.5 s`.
    public static func seconds(_ number: Double) -> String {
        "\(fixed(number, number.rounded() == number ? 0 : 1)) s"
    }

    /// Milliseconds as `7 days`, `1.5 hours` or `250 ms`.
    public static func span(milliseconds: Int64) -> String {
        let units = [
            ("day", 86_400_000), ("hour", 3_600_000), ("minute", 60_000), ("second", 1_000),
        ]
        guard let (unit, size) = units.first(where: { milliseconds >= $0.1 }) else {
            return "\(milliseconds) ms"
        }
        guard milliseconds % Int64(size) != 0 else { return count(Int(milliseconds) / size, unit) }
        return "\(fixed(Double(milliseconds) / Double(size), 1)) \(unit)s"
    }

    /// Nanoseconds as `12.3 us`, `4.56 ms` or `1.20 s`.
    public static func duration(nanoseconds: UInt64) -> String {
        switch nanoseconds {
        case 0..<1_000_000: "\(fixed(Double(nanoseconds) / 1e3, 0)) us"
        case 1_000_000..<1_000_000_000: "\(fixed(Double(nanoseconds) / 1e6, 2)) ms"
        default: "\(fixed(Double(nanoseconds) / 1e9, 2)) s"
        }
    }

    /// Bytes as `512 B`, `64 KiB` or `1.5 GiB`.
    public static func bytes(_ count: Int) -> String {
        var value = Double(count)
        for unit in ["B", "KiB", "MiB", "GiB"] {
            if value < 1024 { return "\(fixed(value, value < 10 && unit != "B" ? 1 : 0)) \(unit)" }
            value /= 1024
        }
        return "\(fixed(value, 1)) TiB"
    }
}
