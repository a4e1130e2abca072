import ClusterView
import Console

/// The page as the broker writes it, which needs no JavaScript.
enum StatusPage {
    /// `/`: how this broker is, at once; then the scripts take over.
    static func first(_ options: PageOptions) -> ConsoleResponse {
        let head = """
            <script type="module" src="/app.js"></script>
            <noscript><meta http-equiv="refresh" content="0; url=/status"></noscript>
            """
        return page(head: head, main: ownHealth(options))
    }

    /// `/status`: the judgement of the cluster, if visitors need no login for that.
    static func judged(_ routes: PageRoutes, _ request: PageRequest) async -> ConsoleResponse {
        var main: String
        do {
            let overview = try await routes.asVisitor(request) { try await $0.viewer.overview() }
            let judgement = overview.judgement
            let findings = judgement.findings.map {
                "<li><p>\(escaped($0.what))</p><p class=\"advice\">\(escaped($0.advice))</p></li>"
            }
            main = verdict(
                "The cluster is \(judgement.state)",
                judgement.verdict,
                tone: ["healthy": "good", "degraded": "warn", "unknown": ""][judgement.state]
                    ?? "bad",
                more: findings.isEmpty ? "" : "<ol class=\"findings\">\(findings.joined())</ol>"
            )
        } catch {
            let failure = PageFailure(error)
            let reason = failure.status == 401 ? "it needs a login" : failure.text
            main = ownHealth(routes.options)
            main +=
                "<p class=\"note\">The rest of the cluster is not shown: \(escaped(reason)).</p>"
        }
        main += "<p class=\"note\">With JavaScript, <a href=\"/\">the console</a> shows more.</p>"
        return page(head: #"<meta http-equiv="refresh" content="10">"#, main: main)
    }

    private static func ownHealth(_ options: PageOptions) -> String {
        let health = options.health()
        let state = health.isHealthy ? "serves" : "does not serve"
        return verdict("Broker \(options.broker) \(state)", health.status, tone: "")
    }

    private static func verdict(_ title: String, _ line: String, tone: String, more: String = "")
        -> String
    {
        """
        <section class="verdict \(tone)"><div class="sign"></div><div>
        <h1>\(escaped(title))</h1><p>\(escaped(line))</p>\(more)</div></section>
        """
    }

    /// The parts of `index.html` before, between and behind its two marks.
    private static let frame = PageFiles.text("index.html").split(separator: "<!--broker-->")

    private static func page(head: String, main: String) -> ConsoleResponse {
        let text = zip(frame, [head, main, ""]).map { String($0) + $1 }.joined()
        return ConsoleResponse(type: "text/html; charset=utf-8", text: text)
    }

    /// A text in which nothing is HTML.
    static func escaped(_ text: String) -> String {
        var escaped = ""
        for scalar in text.unicodeScalars {
            if "<>&\"'".unicodeScalars.contains(scalar) {
                escaped += "&#\(scalar.value);"
            } else {
                escaped.unicodeScalars.append(scalar)
            }
        }
        return escaped
    }
}
