extension SettingsReader {
    /// The most data directories that a broker may have.
    private static let directoriesMax = 32

    /// `data_directory`; nil if the file does not have it.
    func dataDirectory() -> String? {
        let key = "data_directory"
        guard let path = optionalText(key) else { return nil }
        checkDirectory(path, key: key, line: line(key))
        return path
    }

    /// `data_directories`, or `data_directory` for a single one.
    func dataDirectories(default standard: String) -> [String] {
        let key = "data_directories"
        let single = dataDirectory()
        let problemsBefore = problems.list.count
        let items = list(key, countMax: Self.directoriesMax)
        guard let line = line(key) else { return [single ?? standard] }
        if items.isEmpty, problems.list.count == problemsBefore {
            problems.add(line, "\(key) must name at least one directory")
        }
        if single != nil {
            problems.add(line, "\(key) and data_directory exclude each other: keep one of them")
        }
        for (position, item) in items.enumerated() {
            checkDirectory(item.text, key: key, line: item.line)
            let path = Self.parts(of: item.text)
            for earlier in items[..<position] {
                let other = Self.parts(of: earlier.text)
                if path == other {
                    problems.add(item.line, "\(key) names \"\(item.text)\" twice")
                } else if path.starts(with: other) {
                    problems.add(item.line, "\(key): \"\(item.text)\" lies in \"\(earlier.text)\"")
                } else if other.starts(with: path) {
                    problems.add(item.line, "\(key): \"\(earlier.text)\" lies in \"\(item.text)\"")
                }
            }
        }
        return items.isEmpty ? [standard] : items.map(\.text)
    }

    /// Refuses what only a shell understands: the data would lie in a folder named `~` or `$HOME`.
    private func checkDirectory(_ path: String, key: String, line: Int?) {
        guard let first = path.first, first == "~" || first == "$" else { return }
        problems.add(
            line,
            "\(key): \(first) is not replaced here, so write the whole path. "
                + "If the data is in a folder of this very name, write \"./\(path)\""
        )
    }

    /// The names in a path, without those that change nothing.
    ///
    /// Links are not followed, so two different paths may still be one directory.
    private static func parts(of path: String) -> [Substring] {
        var parts: [Substring] = path.hasPrefix("/") ? ["/"] : []
        for name in path.split(separator: "/") where name != "." {
            if name == "..", let last = parts.last, last != ".." {
                if last != "/" { parts.removeLast() }
            } else {
                parts.append(name)
            }
        }
        return parts
    }
}
