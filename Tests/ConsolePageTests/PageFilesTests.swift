import Cryptography
import Foundation
import Testing

@testable import ConsolePage

/// What is made of the page's files is as new as they are.
@Suite struct PageFilesTests {
    private static let root = URL(fileURLWithPath: #filePath).resolvingSymlinksInPath()
        .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()

    private func files(_ folder: String) throws -> [(name: String, bytes: Data)] {
        let url = Self.root.appendingPathComponent("Modules/ConsolePage/\(folder)")
        return try FileManager.default.contentsOfDirectory(atPath: url.path).sorted()
            .filter { !$0.hasPrefix(".") }
            .map { ($0, try Data(contentsOf: url.appendingPathComponent($0))) }
    }

    @Test func `the executable holds the files, which are small and need no others`() throws {
        let files = try files("Page")
        #expect(PageFiles.texts.keys.sorted() == files.map(\.name))
        for (name, bytes) in files {
            let text = String(decoding: bytes, as: UTF8.self)
            let isCurrent = PageFiles.text(name) == text
            #expect(isCurrent, "\(name) has changed: run Tools/console-page embed")
            let isAlone = !text.replacing("http://www.w3.org/2000/svg", with: "").contains("://")
            #expect(isAlone, "\(name) names another server")
        }
        #expect(files.reduce(0) { $0 + $1.bytes.count } < 300_000)
    }

    @Test func `the screenshots show this page, are small, and stand in the README`() throws {
        let looks = try files("Page").filter { !$0.name.hasSuffix(".json") }.flatMap(\.bytes)
        let digest = DigestAlgorithm.sha256.digest(of: looks).prefix(8)
        let mark = Data("page \(digest.map { String(format: "%02x", $0) }.joined())".utf8)
        let readme = try ["README.md", "Modules/ConsolePage/README.md"].map {
            try String(contentsOf: Self.root.appendingPathComponent($0), encoding: .utf8)
        }.joined()
        let pictures = try files("Screenshots")
        #expect(pictures.count >= 4)
        for (name, bytes) in pictures {
            let (isCurrent, isShown) = (
                bytes.contains(mark), readme.contains("Screenshots/\(name)")
            )
            #expect(isCurrent, "\(name) is old: run Tools/console-page screenshots")
            #expect(isShown && bytes.count < 200_000, "\(name)")
        }
    }

    @Test func `the OpenAPI document has the paths and parameters that are answered`() throws {
        let document = try JSONSerialization.jsonObject(
            with: Data(PageFiles.text("openapi.json").utf8)
        )
        let paths = (document as? [String: Any])?["paths"] as? [String: [String: [String: Any]]]
        var described: Set<String> = []
        for (path, methods) in try #require(paths) {
            for (method, operation) in methods {
                let parameters = operation["parameters"] as? [[String: Any]] ?? []
                let names = parameters.compactMap { $0["name"] as? String }.sorted()
                described.insert("\(method.uppercased()) /api/v1\(path) \(names)")
            }
        }
        let answered = ApiRoute.all.filter { $0.path != "/status" }
        #expect(
            described == Set(answered.map { "\($0.method) \($0.path) \($0.parameters.sorted())" })
        )
    }
}
