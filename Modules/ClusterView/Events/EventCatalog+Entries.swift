extension EventCatalog {
    /// A headline, and what the event means and what to do.
    struct Entry: Sendable {
        var subject = ""
        var body = ""
    }

    /// By `MESSAGE_ID`.
    static let entries: [String: Entry] = {
        var entries: [String: Entry] = [:]
        var id = ""
        for line in text.split(separator: "\n") {
            if line.hasPrefix("-- ") {
                id = String(line.dropFirst(3))
            } else if line.hasPrefix("Subject: ") {
                entries[id] = Entry(subject: String(line.trimmingPrefix("Subject: ")))
            } else if let body = entries[id]?.body {
                // Lines are broken for a terminal; only those that begin something stay apart.
                let goesOn = line.first?.isLowercase == true || line.first == "("
                entries[id]?.body += (body.isEmpty ? "" : goesOn ? " " : "\n") + line
            }
        }
        return entries
    }()
}
