import Foundation
import Testing

/// `martlet complete`, with the real verbs' help texts and a cluster that is made up.
@Suite final class CompletionTests {
    private let files = FileManager.default
    private let folder = FileManager.default.temporaryDirectory
        .appendingPathComponent("names-\(UUID().uuidString)")

    init() throws {
        let bin = Repository.here.root.appendingPathComponent(ManualTests.bin)
        let settings = folder.appendingPathComponent("config/martlet/client.yaml")
        try files.createDirectory(
            at: settings.deletingLastPathComponent(),
            withIntermediateDirectories: true
        )
        let contexts = "contexts:\n  near:\n    bootstrap: a:1\n  far:\n    bootstrap: b:1\n"
        try contexts.write(to: settings, atomically: true, encoding: .utf8)
        try files.copyItem(
            at: bin.appendingPathComponent("martlet"),
            to: folder.appendingPathComponent("martlet")
        )
        for verb in ["acl", "cluster", "consume", "group", "mirror", "restore", "topic"] {
            let script = """
                #!/bin/sh
                case "\(verb) $*" in
                'topic list --timeout 1') printf 'orders\\nprices\\n' ;;
                'topic list --timeout 1 --bootstrap h:1') echo remote ;;
                'group list --timeout 1') echo --bootstrap=evil:1; echo billing ;;
                'cluster brokers --timeout 1') printf 'broker address\\n     7 a:1\\n' ;;
                *) exec '\(bin.path)/martlet-\(verb)' "$@" ;;
                esac
                """
            let path = folder.appendingPathComponent("martlet-\(verb)")
            try script.write(to: path, atomically: true, encoding: .utf8)
            try files.setAttributes([.posixPermissions: 0o755], ofItemAtPath: path.path)
        }
    }

    deinit { try? files.removeItem(at: folder) }

    /// What is typed, and the words that are offered for its end.
    private static let offers = [
        ("topic describe or", "orders"),
        ("topic describe orders p", "prices"),
        // Bash takes an address apart.
        ("topic describe --bootstrap h : 1 ", "remote"),
        ("group reset a :: b --to earliest or", "orders"),
        ("group reset a :: or", ""),
        ("topic create ", ""),
        ("consume --exit ", "orders prices"),
        ("consume orders ", ""),
        ("group reset ", "billing"),
        ("group reset --shift -5 ", "billing"),
        ("group reset billing ", "orders prices"),
        ("group reset billing --to ", "earliest latest"),
        ("group list --context ", "near far"),
        ("cluster decommission ", "7"),
        ("cluster decommission 7 ", ""),
        ("cluster can-stop --controller ", ""),
        ("cluster reassign orders --to ", "7"),
        ("cluster config --broker ", "7"),
        ("acl allow app --read ", "orders prices"),
        ("acl allow app --group ", "billing"),
        ("mirror ", ""),
        ("mirror --from h:1 ", "remote"),
        ("restore folder ", ""),
    ]

    @Test func `names are offered where they fit, and only there`() throws {
        let command = [
            "env", "XDG_CONFIG_HOME=\(folder.path)/config", "\(folder.path)/martlet", "complete",
        ]
        for (line, wanted) in Self.offers {
            let words = line.split(separator: " ", omittingEmptySubsequences: false)
            let output = try run(command + words.map(String.init)).output
            let offered = output.split(separator: "\n").joined(separator: " ")
            #expect(offered == wanted, "martlet \(line)")
        }
    }
}
