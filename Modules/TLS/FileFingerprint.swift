import Glibc

/// Tells whether small files have changed, with much less work than reading their certificates.
struct FileFingerprint: Sendable {
    private let paths: [String]
    private let hash: Int

    /// Leaves out pipes, which can be read only once.
    init(_ all: [String?]) {
        let regular = all.compactMap { $0 }.filter(Self.isRegular)
        paths = regular
        hash = Self.contentHash(regular)
    }

    /// Whether a file holds something else by now, or is gone.
    var hasChanged: Bool { Self.contentHash(paths) != hash }

    private static func isRegular(_ path: String) -> Bool {
        var status = stat()
        return stat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFREG
    }

    private static func contentHash(_ paths: [String]) -> Int {
        var hasher = Hasher()
        for path in paths {
            let bytes = (try? SmallFile.read(path)) ?? []
            bytes.withUnsafeBytes { hasher.combine(bytes: $0) }
        }
        return hasher.finalize()
    }
}
