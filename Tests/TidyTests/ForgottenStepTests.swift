import Foundation
import Testing

/// Steps of `CONTRIBUTING.md` that can be left out without a word from the compiler.
@Suite struct ForgottenStepTests {
    let repository = Repository.here

    /// These only allow other settings, so the module Settings alone looks at them.
    private static let permissions: Set = ["insecure_clients", "insecure_http"]

    /// The lines of code in a folder, without comments and the contents of strings.
    private func code(under folder: String) -> [String] {
        repository.files(under: folder, suffix: ".swift")
            // These only show settings to the doctor, and put none into force.
            .filter { !$0.hasSuffix("Settings+Common.swift") }
            .flatMap { repository.scan($0).code.map(\.text) }
    }

    @Test(arguments: ["Broker", "Controller"])
    func `the field of every setting is named where its daemon is put together`(
        role: String
    ) throws {
        let parts = repository.lines("Modules/Settings/SettingsChanges.swift")
            .joined(separator: "\n").split(separator: "extension ").map(String.init)
        let own = try #require(parts.first { $0.hasPrefix("\(role)Settings") })
        // What brokers and controllers share is compared in the file's first part.
        let settings = (parts[0] + own).matches(of: /compare\("([\w.]+)".*\.(\w+)\)/)
        #expect(settings.count > 30)
        let lines = ["\(role)Assembly", "DaemonAssembly", "Daemon"]
            .flatMap { code(under: "Modules/\($0)") }
        let words = Set(lines.joined(separator: " ").split { !$0.isLetter && !$0.isNumber })
        for (_, key, field) in settings.map(\.output) {
            let isUsed = words.contains(field) || Self.permissions.contains(String(key))
            #expect(isUsed, "\(key) goes nowhere")
        }
    }

    @Test(arguments: [2, 3]) func `the examples for brokers differ only in numbers`(broker: Int) {
        func lines(_ number: Int) -> Set<String> {
            let all = repository.lines("configs/broker\(number).yaml")
            return Set(all.map { line in String(line).filter { !$0.isNumber } })
        }
        let different = lines(1).symmetricDifference(lines(broker))
        #expect(different == [])
    }

    @Test func `every subcommand stands in a list of its verb`() {
        var count = 0
        for verb in repository.entries(of: "Tools") where verb.hasPrefix("martlet-") {
            let lines = code(under: "Tools/\(verb)")
            let source = lines.joined(separator: " ")
            for line in lines where strstr(line, "ToolCommand") != nil {
                guard let name = line.firstMatch(of: /struct (\w+): ToolCommand/)?.output.1 else {
                    continue
                }
                count += 1
                let uses = ["\(name).self", "\(name).start()"]
                let isUsed = uses.contains { strstr(source, $0) != nil }
                #expect(isUsed, "nobody can call \(name) of \(verb)")
            }
        }
        #expect(count > 50)
    }

    /// Without a locale, as in a new container, grep reads a pattern in brackets byte by byte.
    @Test func `the check has only ASCII in brackets`() {
        let lines = repository.lines("Tools/check")
        #expect(lines.count > 100)
        for line in lines {
            let insides = line.split(separator: "[").dropFirst().map { $0.prefix { $0 != "]" } }
            #expect(insides.joined().allSatisfy { $0.isASCII }, "\(line)")
        }
    }
}
