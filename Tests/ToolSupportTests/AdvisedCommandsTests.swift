import KafkaClient
import Testing

@testable import ToolSupport

@Suite("Advised commands")
struct AdvisedCommandsTests {
    private func named(_ text: String) -> String {
        AdvisedCommands.$clusterWords.withValue(["--context", "b"]) {
            AdvisedCommands.naming(in: text)
        }
    }

    /// A `^` stands where the cluster belongs.
    @Test(arguments: [
        "martlet cluster replace-broker^ 3; or: martlet cluster decommission^ 3",
        "  The broker's journal (martlet topic recover^ -- -a), or `martlet cluster doctor^`.",
        "martlet topic recover: 'a' waits: martlet txn abort^ 'b c'",
        "martlet acl allow --context ADMIN USER --read a, then martlet topic list^",
        "Its lag is 0.\n`martlet cluster doctor^` says why:\nmartlet group list^\n",
        "martlet topic: see `martlet topic --help`",
        "martlet cluster recover-controllers --help, martlet log verify, martlet cert renew",
    ])
    func `they name the cluster if they take one`(marked: String) {
        let text = marked.replacing("^", with: "")
        #expect(named(text) == marked.replacing("^", with: " --context b"))
        #expect(AdvisedCommands.naming(in: text) == text)
    }

    @Test(arguments: ["a", "'", "\\", "\\'", "\u{301}", "\n"])
    func `a name that looks like a command stays as it is`(start: String) {
        let name = ShellWord.of("\(start) martlet topic delete x")
        #expect(
            named("martlet txn abort \(name); martlet txn list")
                == "martlet txn abort --context b \(name); martlet txn list --context b"
        )
    }
}
