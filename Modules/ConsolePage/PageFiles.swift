import Console
import NIOCore

/// The files of `Page/`, which `Tools/console-page embed` puts into the executable.
enum PageFiles {
    private static let types = [
        "js": "text/javascript; charset=utf-8", "css": "text/css; charset=utf-8",
        "svg": "image/svg+xml", "json": "application/json",
    ]

    /// A file by its name.
    static func text(_ name: String) -> String { texts[name].map { "\($0)" } ?? "" }

    /// The file at a path; nil if there is none.
    ///
    /// - Parameter known: the version that the browser has already.
    static func answer(_ path: String, known: String?) -> ConsoleResponse? {
        let name = path == "/api/v1/openapi.json" ? "openapi.json" : String(path.dropFirst())
        guard let text = texts[name],
            let type = types[String(name.split(separator: ".").last ?? "")]
        else { return nil }
        let version = "\"\(digest)\""
        var response = ConsoleResponse(type: type, body: ByteBuffer(staticString: text))
        if known == version { response = ConsoleResponse(status: 304, type: type, text: "") }
        response.headers["etag"] = version
        response.headers["cache-control"] = "no-cache"
        return response
    }
}
