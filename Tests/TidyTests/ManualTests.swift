import Foundation
import Testing

/// What the manual promises: everything that an operator can set, see or meet is described.
@Suite struct ManualTests {
    let repository = Repository.here
    /// Where the executables lie that were built together with these tests.
    static let bin = ".build/debug"

    /// The verbs of `martlet` that are shipped, with the word "martlet-" before them.
    private var verbs: [String] {
        repository.entries(of: "Tools")
            .filter { $0.hasPrefix("martlet-") && $0 != "martlet-simulate" }
            .filter { $0 != "martlet-activatord" }
    }

    /// The pages as they are installed, by name; the executables say what their verbs do.
    private func pages() throws -> [String: String] { try Self.made.get() }

    private static let made = Result { try makePages() }

    private static func makePages() throws -> [String: String] {
        let out = FileManager.default.temporaryDirectory
            .appendingPathComponent("martlet-manual-\(UUID().uuidString)")
        defer { try? FileManager.default.removeItem(at: out) }
        let made = try run(["Tools/man-pages", bin, out.path])
        try #require(made.status == 0, "\(made.output)")
        var pages: [String: String] = [:]
        for section in try FileManager.default.contentsOfDirectory(atPath: out.path) {
            let folder = out.appendingPathComponent(section)
            for name in try FileManager.default.contentsOfDirectory(atPath: folder.path) {
                pages[name] = try String(
                    contentsOf: folder.appendingPathComponent(name),
                    encoding: .utf8
                )
            }
        }
        return pages
    }

    /// What the items of a page are called: the lines after `.TP`, without their fonts.
    private func items(_ page: String?) -> Set<String> {
        var found: Set<String> = []
        var begins = false
        for line in (page ?? "").split(separator: "\n") {
            if begins {
                let name = line.replacing(/^\.[A-Z]+[ ]/, with: "")
                found.insert(String(name.replacing("\\-", with: "-")))
            }
            begins = line == ".TP"
        }
        return found
    }

    /// All matches of an expression's first group in a file of the tree.
    private func names(_ expression: Regex<(Substring, Substring)>, in path: String) -> [String] {
        repository.lines(path).joined(separator: "\n").matches(of: expression)
            .map { String($0.output.1) }
    }

    @Test func `every executable and every verb has a page without gaps`() throws {
        let pages = try pages()
        #expect(verbs.count >= 6)
        for name in verbs.map({ "\($0).1" }) + ["martlet.1", "brokerd.8", "controllerd.8"] {
            #expect(pages[name] != nil, "\(name) is missing")
        }
        for verb in verbs {
            let link = ".BR \(verb.replacing("-", with: "\\-")) (1)"
            #expect(pages["martlet.1"]?.contains(link) == true, "martlet.1 lacks \(verb)")
        }
        for (name, text) in pages {
            #expect(!text.contains(/@(verbs|statuses|metrics|settings|version)/), "\(name)")
            #expect(text.contains("\n.SH NAME\n"), "\(name)")
        }
    }

    @Test func `the pages can be read in the repository, too`() {
        let names = repository.entries(of: "systemd/man")
        #expect(names.count >= 7)
        for name in names {
            let lines = repository.lines("systemd/man/\(name)")
            #expect(!lines[0].contains("@"), "\(name)")
            for (line, next) in zip(lines, lines.dropFirst()) where line.hasPrefix(".SH ") {
                #expect(!next.hasPrefix(".\\\"") && !next.hasPrefix(".SH"), "\(name): \(line)")
            }
        }
    }

    @Test func `roff has nothing to complain of`() throws {
        let out = FileManager.default.temporaryDirectory
            .appendingPathComponent("martlet-roff-\(UUID().uuidString)")
        defer { try? FileManager.default.removeItem(at: out) }
        try #require(run(["Tools/man-pages", Self.bin, out.path]).status == 0)
        let judged = try run([
            "sh", "-c", "groff -man -ww -Tutf8 -rHY=0 -z \"$1\"/man?/*", "sh", out.path,
        ])
        #expect(judged.output == "")
    }

    @Test func `every setting stands in the examples and in martlet.yaml`() throws {
        let text = try #require(try pages()["martlet.yaml.5"])
        let parts = text.split(separator: ".SH ").map(String.init)
        let source = repository.lines("Modules/Settings/SettingsChanges.swift")
            .joined(separator: "\n").split(separator: "extension ").map(String.init)
        // What brokers and controllers share is compared in the file's first part.
        let shared = source[0].matches(of: /compare\("([\w.]+)"/).map { String($0.output.1) }
        #expect(shared.count >= 9)
        for (heading, settings) in [
            ("BROKERD", "BrokerSettings"), ("CONTROLLERD", "ControllerSettings"),
        ] {
            let part = try #require(parts.first { $0.hasPrefix("\(heading)\n") })
            let own = try #require(source.first { $0.hasPrefix(settings) })
            let keys = shared + own.matches(of: /compare\("([\w.]+)"/).map { String($0.output.1) }
            let described = items(".SH \(part)")
            #expect(Set(keys).subtracting(described).isEmpty, "not described")
            // The groups themselves are described as well.
            let groups = keys.compactMap {
                $0.contains(".") ? String($0.prefix { $0 != "." }) : nil
            }
            let extra = described.subtracting(keys).subtracting(groups)
            #expect(extra.isEmpty, "described, but no settings")
        }
    }

    @Test func `every setting of the activator is described`() throws {
        let described = items(try pages()["martlet-activatord.8"])
        let keys = names(/reader\.\w+\("(\w+)"/, in: "Modules/Settings/ActivatorSettings.swift")
        #expect(keys.count >= 6)
        #expect(Set(keys).subtracting(described).subtracting(["password", "password_file"]) == [])
    }

    @Test func `every metric is described`() throws {
        let described = items(try pages()["martlet-metrics.7"])
        let counted = MetricTests.lists.flatMap {
            names(/MetricName\(\s*"(\w+)"/, in: $0)
        }
        #expect(counted.count > 40)
        #expect(described == Set(counted))
        // A help text ends with a full stop, so a text that is cut off shows.
        let page = try #require(try pages()["martlet-metrics.7"])
        #expect(page.matches(of: /\.\s\((?:counter|gauge|histogram)/).count == counted.count)
    }

    @Test(arguments: ["brokerd.8", "controllerd.8"])
    func `a daemon's page names its statuses, signals and options`(page: String) throws {
        let described = items(try pages()[page])
        let statuses = names(/case \w+ = (\d+)/, in: "Modules/Daemon/ExitStatus.swift")
        #expect(statuses.count >= 6)
        #expect(described.filter { $0.allSatisfy(\.isNumber) } == Set(statuses))
        let all = described.joined(separator: " ")
        let signals = names(/UnixSignalsSequence\((.*)\)/, in: "Modules/Daemon/DaemonRunner.swift")
        let trapped = try #require(signals.first).matches(of: /\.(sig[a-z]+)/)
        #expect(trapped.count >= 3)
        for signal in trapped { #expect(all.contains(signal.output.1.uppercased())) }
        let options = names(/\n          (--[a-z-]+)/, in: "Modules/Daemon/DaemonArguments.swift")
        #expect(options.count >= 4)
        for option in options + ["--help"] { #expect(all.contains(option), "\(option)") }
    }

    @Test func `the statuses of the verbs are those that they exit with`() throws {
        let statuses = names(/case \w+ = (\d+)/, in: "Tools/ToolSupport/ToolCommand.swift")
        #expect(statuses.count >= 5)
        let pages = try pages()
        for name in verbs + ["martlet"] {
            let described = items(pages["\(name).1"]).filter { $0.allSatisfy(\.isNumber) }
            #expect(described == Set(statuses), "\(name)")
        }
    }

    @Test func `one executable is every verb, by its name`() throws {
        let all = repository.root.appendingPathComponent("\(Self.bin)/verbs")
        let names = try run([all.path, "--list"]).output.split(separator: "\n").map(String.init)
        #expect(names.sorted() == verbs)
        #expect(try run([all.path]).status == 64)
        let files = FileManager.default
        let folder = files.temporaryDirectory.appendingPathComponent("verbs-\(UUID().uuidString)")
        try files.createDirectory(at: folder, withIntermediateDirectories: true)
        defer { try? files.removeItem(at: folder) }
        for name in verbs {
            let link = folder.appendingPathComponent(name)
            try files.createSymbolicLink(at: link, withDestinationURL: all)
            let summary = try run([link.path, "--summary"])
            #expect(summary.status == 0)
            #expect(summary.output == (try run(["\(Self.bin)/\(name)", "--summary"]).output))
        }
    }

    @Test func `every help fits 80 columns`() throws {
        var commands = [["martlet"], ["brokerd"], ["controllerd"], ["martlet-activatord"]]
        for verb in verbs {
            let help = try run(["\(Self.bin)/\(verb)", "--help"]).output
            let list = help.firstRange(of: "SUBCOMMANDS:").map { help[$0.upperBound...] } ?? ""
            commands +=
                [[verb]] + list.matches(of: /\n  ([a-z-]+)[ ]/).map { [verb, "\($0.output.1)"] }
        }
        #expect(commands.count > 12)
        for command in commands {
            let help = try run(["\(Self.bin)/\(command[0])"] + command.dropFirst() + ["--help"])
            #expect(help.status == 0, "\(command)")
            for line in help.output.split(separator: "\n") {
                #expect(line.count <= 80, "\(command): \(line)")
            }
        }
    }

    @Test func `the shell completes verbs, their subcommands and their options`() throws {
        let script = """
            PATH=$PWD/\(Self.bin):$PATH
            . systemd/completion/martlet
            COMP_WORDS=(martlet "$@") COMP_CWORD=$#
            _martlet martlet "${COMP_WORDS[$#]}" "${COMP_WORDS[$#-1]}"
            echo "${COMPREPLY[*]}"
            """
        func complete(_ words: String...) throws -> String {
            try run(["bash", "-c", script, "bash"] + words).output
                .trimmingCharacters(in: .newlines)
        }
        #expect(try complete("to") == "top topic")
        #expect(try complete("topic", "de") == "describe delete")
        #expect(try complete("topic", "create", "orders", "--pa") == "--partitions")
        #expect(try complete("bench", "--no") == "--no-idempotence")
        #expect(try complete("help", "clu") == "cluster")
    }

    @Test func `bash takes a completed name for one word, and runs nothing of it`() throws {
        let script = """
            name=$1
            martlet() { echo "$name"; }
            . systemd/completion/martlet
            _martlet martlet
            eval "printf '<%s>' ${COMPREPLY[0]}"
            """
        for name in ["a$(echo b)`echo c`", "a b;true&true|true", #"a\'"{b,c}"#, "*", "~", "#"] {
            #expect(try run(["bash", "-c", script, "bash", name]).output == "<\(name)>")
        }
    }

    @Test func `bash does not repeat what stands before a colon`() throws {
        let script = """
            martlet() { echo a:b=c; }
            . systemd/completion/martlet
            COMP_LINE="martlet group describe $1"
            COMP_POINT=${#COMP_LINE}
            _martlet martlet "${1##*[:=]}"
            printf %s "${COMPREPLY[0]}"
            """
        for (typed, rest) in [("a", "a:b=c"), ("a:", "b=c"), ("a:b", "b=c"), ("a:b=", "c")] {
            #expect(try run(["bash", "-c", script, "bash", typed]).output == rest)
        }
    }

    @Test func `the tasks of a normal day name verbs that there are`() throws {
        let page = try #require(try pages()["martlet-tasks.7"]).replacing("\\-", with: "-")
        let tasks = page.matches(of: /\nmartlet  martlet ([a-z]+)(?: ([a-z-]+))?/)
        #expect(tasks.count > 25)
        #expect(tasks.count == page.split(separator: ".TP\n").count - 1, "a task has no answer")
        var helps: [Substring: String] = [:]
        for task in tasks {
            let verb = task.output.1
            let help = try helps[verb] ?? run(["\(Self.bin)/martlet-\(verb)", "--help"]).output
            helps[verb] = help
            guard let list = help.firstRange(of: "SUBCOMMANDS:") else { continue }
            let known = help[list.upperBound...].matches(of: /\n  ([a-z-]+)[ ]/).map(\.output.1)
            let subcommand = try #require(task.output.2)
            #expect(known.contains(subcommand), "martlet \(verb) \(subcommand)")
        }
    }

    @Test func `the package's version is that of the daemons and the tools`() throws {
        let first = try #require(repository.lines("systemd/debian/changelog").first)
        let version = try #require(first.firstMatch(of: /\((.*?)\)/)).output.1
        #expect(names(/version = "(.*)"/, in: "Modules/Model/Release.swift") == ["\(version)"])
        for tool in ["brokerd", "controllerd", "martlet"] {
            let said = try run(["\(Self.bin)/\(tool)", "--version"]).output
            #expect(said == "\(tool) \(version)\n")
        }
    }

    @Test func `dependencies are pinned to one version`() {
        let packages = repository.lines("Package.swift").filter { $0.contains(".package(url:") }
        #expect(packages.count >= 6)
        for line in packages { #expect(line.contains("exact: \""), "\(line)") }
    }
}
