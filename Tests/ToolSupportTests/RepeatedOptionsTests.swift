import ArgumentParser
import Testing

@testable import ToolSupport

@Suite("Repeated options")
struct RepeatedOptionsTests {
    struct Sample: ParsableCommand {
        @Option(name: .shortAndLong) var count: Int?
        @Option(parsing: .unconditional) var format: String?
        @Option var header: [String] = []
        @Flag(name: .shortAndLong) var end = false
        @Argument var names: [String] = []
        @OptionGroup var cluster: ClusterOptions
    }

    private func repeated(_ line: String) -> String? {
        RepeatedOptions.first(in: line.split(separator: " ").map { String($0) }, of: Sample.self)
    }

    @Test(arguments: ["--count 1 --count 2", "-c 1 a --count=2", "-ec 1 -c 2"])
    func `a second value is found in every spelling`(line: String) {
        #expect(repeated(line) == "--count")
    }

    @Test func `so is one of the options that all verbs have`() {
        #expect(repeated("--context test --context production") == "--context")
    }

    @Test(
        arguments: [
            "--count 1 -c=1", "--header a --header b", "-e --end", "--format --count --count 1",
            "--count 1 -- --count 2",
        ]
    )
    func `equal values, lists, flags and what only looks like an option pass`(line: String) {
        #expect(repeated(line) == nil)
    }
}
