/// A text that others have chosen, with escapes for what would steer a terminal or hide letters.
///
/// Any client can choose the name of a group, a member or a transaction. Escapes also divide long
/// rows of combining marks: to compare such a row takes Swift minutes.
public func printable(_ text: String) -> String {
    guard text.utf8.contains(where: { $0 < 0x20 || $0 >= 0x7f }) else { return text }
    var result = ""
    var marks = 0
    for scalar in text.unicodeScalars {
        let category = scalar.properties.generalCategory
        marks = category == .nonspacingMark || category == .spacingMark ? marks + 1 : 0
        switch category {
        case _ where marks > marksMax:
            result += scalar.escaped(asASCII: true)
            marks = 0
        // Persian words and many emoji need the two joiners.
        case .format where scalar.properties.isJoinControl: result.unicodeScalars.append(scalar)
        case .control, .format, .lineSeparator, .paragraphSeparator:
            result += scalar.escaped(asASCII: true)
        default: result.unicodeScalars.append(scalar)
        }
    }
    return result
}

/// The most combining marks in a row; brokers take no more in a name.
private let marksMax = 30

/// The same for a text that may have several lines.
func printable(lines text: String) -> String {
    text.utf8.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        .map { printable(String(decoding: $0, as: UTF8.self)) }.joined(separator: "\n")
}
