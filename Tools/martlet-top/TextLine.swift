import Glibc
import ToolSupport

/// What a terminal can show.
struct Look: Sendable {
    var hasColours = false
    var hasBlocks = true

    /// What the environment says of stdout.
    static var ofOutput: Look {
        let locale = ["LC_ALL", "LC_CTYPE", "LANG"].lazy.compactMap(Terminal.environment).first
        return Look(
            hasColours: isatty(STDOUT_FILENO) == 1 && Terminal.environment("NO_COLOR") == nil
                && Terminal.environment("TERM") != "dumb",
            hasBlocks: locale?.lowercased().contains("utf") == true
        )
    }

    /// The last values as a small chart from 0 to the largest of them; what is unknown is blank.
    func sparkline(_ values: [Double?], width: Int) -> String {
        let marks = Array(hasBlocks ? "▁▂▃▄▅▆▇█" : "_.:-=+*#")
        let shown = values.suffix(max(0, width))
        let top = shown.compactMap(\.self).max() ?? 0
        let chart = shown.map { value -> Character in
            guard let value, value >= 0, top.isFinite else { return " " }
            // Only the value 0 gets the lowest mark.
            return marks[value == 0 ? 0 : min(7, max(1, Int((value / top * 7).rounded())))]
        }
        return String(repeating: " ", count: max(0, width - chart.count)) + String(chart)
    }

    /// A share from 0 to 1 as a bar.
    func bar(_ share: Double, width: Int) -> String {
        let full = Int((min(1, max(0, share)) * Double(width)).rounded())
        return String(repeating: hasBlocks ? "■" : "#", count: full)
            + String(repeating: hasBlocks ? "·" : ".", count: width - full)
    }
}

/// A piece of a line in one colour.
///
/// - Invariant: its text does nothing to a terminal but to be shown, whoever has chosen it.
struct Piece: ExpressibleByStringInterpolation, Sendable {
    /// The numbers are those of the terminal's escape sequence.
    enum Style: Int, Sendable {
        case plain = 0
        case bold = 1
        case faint = 2
        case chosen = 7
        case bad = 31
        case good = 32
        case doubtful = 33
        case chart = 36
    }

    private(set) var text: String
    let style: Style

    init(_ text: String, _ style: Style = .plain) {
        let scalars = text.unicodeScalars.prefix(1_000).map { scalar -> Unicode.Scalar in
            switch scalar.properties.generalCategory {
            case .control, .format, .lineSeparator, .paragraphSeparator, .privateUse, .unassigned:
                "?"
            default: scalar
            }
        }
        self.text = String(String.UnicodeScalarView(scalars))
        self.style = style
    }

    init(stringLiteral text: String) { self.init(text) }

    /// How many columns it takes.
    var width: Int { text.unicodeScalars.reduce(0) { $0 + Self.width(of: $1) } }

    private static let wide: [ClosedRange<UInt32>] = [
        0x1100...0x115f, 0x2e80...0xa4cf, 0xac00...0xd7a3, 0xf900...0xfaff, 0xfe30...0xfe6f,
        0xff00...0xff60, 0xffe0...0xffe6, 0x20000...0x3fffd,
    ]

    private static func width(of scalar: Unicode.Scalar) -> Int {
        if scalar.isASCII { return 1 }
        let properties = scalar.properties
        if [.nonspacingMark, .enclosingMark].contains(properties.generalCategory) { return 0 }
        return properties.isEmojiPresentation || wide.contains { $0.contains(scalar.value) } ? 2 : 1
    }

    /// The same in at most so many columns; `~` shows that it was cut.
    func cut(to columns: Int) -> Piece {
        guard width > columns else { return self }
        var room = columns - 1
        let kept = text.unicodeScalars.prefix { scalar in
            room -= Self.width(of: scalar)
            return room >= 0
        }
        return Piece(columns > 0 ? String(kept) + "~" : "", style)
    }

    static func blanks(_ count: Int) -> Piece {
        Piece(String(repeating: " ", count: max(0, count)))
    }
}

/// The pieces of a line, from left to right.
typealias TextLine = [Piece]

extension TextLine {
    /// The line for a terminal.
    func text(columns: Int, _ look: Look) -> String {
        var (text, room) = ("", columns)
        let end = lastIndex { $0.text.contains { $0 != " " } } ?? -1
        for whole in prefix(end + 1) where room > 0 {
            let piece = whole.cut(to: room)
            room -= whole.width
            let isStyled = look.hasColours && piece.style != .plain
            text += isStyled ? "\u{1b}[\(piece.style.rawValue)m\(piece.text)\u{1b}[0m" : piece.text
        }
        return text
    }
}

/// Rows whose cells stand below each other, in a given width.
struct Grid {
    /// The heads; one that begins with `>` is of numbers, which stand on the right.
    let heads: [String]
    /// The head of the column that the rows are sorted by.
    var sortedBy: String?
    var rows: [[Piece]] = []

    /// The heads and the rows; the first column is narrowed as far as others need the room.
    func lines(columns: Int) -> [TextLine] {
        let titles = heads.map { head in
            let title = String(head.trimmingPrefix(">"))
            return title == sortedBy ? Piece("*" + title, .bold) : Piece(title, .faint)
        }
        let all = [titles] + rows
        var widths = heads.indices.map { column in all.map { $0[column].width }.max() ?? 0 }
        // The last column is for remarks, and may be cut.
        let others = widths.dropFirst().dropLast().reduce(0) { $0 + $1 + 2 }
        widths[0] = min(
            widths[0],
            max(12, min(40, columns - others - min(12, widths.last ?? 0) - 2))
        )
        return all.map { row in
            zip(heads, zip(row, widths)).flatMap { head, cell -> TextLine in
                let piece = cell.0.cut(to: cell.1)
                let blanks = Piece.blanks(cell.1 - piece.width)
                return (head.hasPrefix(">") ? [blanks, piece] : [piece, blanks]) + ["  "]
            }
        }
    }
}
