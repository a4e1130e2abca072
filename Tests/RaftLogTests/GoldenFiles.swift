import Disk

/// Texts that results are held to, in the folder `golden`; its README says how they are made.
enum GoldenFiles {
    /// Where the sources of these tests lie.
    static let sources = String(#filePath.dropLast("/GoldenFiles.swift".count))

    /// The texts in a folder, sorted, by their names without `.txt`.
    static func names(in folder: String) -> [String] {
        let names = (try? RealFiles().list("\(sources)/golden/\(folder)")) ?? []
        return names.filter { $0.hasSuffix(".txt") }.map { String($0.dropLast(".txt".count)) }
    }

    /// A file's text, by its path from the sources on; nil when there is none.
    static func read(_ path: String) throws -> String? {
        let files = RealFiles()
        guard try files.kind(of: "\(sources)/\(path)") == .file else { return nil }
        let file = try files.open("\(sources)/\(path)", .read)
        return String(decoding: try file.read(Int(try file.size()), at: 0), as: UTF8.self)
    }

    /// Keeps a text.
    static func write(_ text: String, _ name: String, in folder: String) throws {
        let (files, directory) = (RealFiles(), "\(sources)/golden/\(folder)")
        try files.makeDirectories(directory)
        try files.replace("\(name).txt", in: directory, with: Array(text.utf8))
        print("wrote \(directory)/\(name).txt")
    }
}
