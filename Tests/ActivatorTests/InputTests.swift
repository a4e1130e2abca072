import Foundation
import KafkaClient
import RecordBatch
import Settings
import Testing

@testable import Activator

/// What the daemon makes of headers, settings and templates.
@Suite struct InputTests {
    private func lines(_ headers: [(String, [UInt8]?)], key: [UInt8]? = nil) -> [String]? {
        let headers = headers.map { Record.Header(key: Array($0.utf8), value: $1) }
        return MessageEnvironment.file(of: message(5, key: key, headers: headers)).map {
            $0.split(separator: 10).map { String(decoding: $0, as: UTF8.self) }
        }
    }

    @Test func `headers cannot leave their variables`() {
        let found = lines(
            [
                ("a-b", Array("first".utf8)), ("A.B", Array(#"" $x `y` \"#.utf8)), ("null", nil),
                ("x\nLD_PRELOAD=y", [0x31]), ("line", Array("\"\nPATH=/".utf8)), ("bad", [0xff]),
                ("non", [0xef, 0xbf, 0xbe]),
            ],
            key: [0]
        )
        #expect(
            found == [
                "MARTLET_TOPIC=jobs", "MARTLET_PARTITION=0", "MARTLET_OFFSET=5",
                "MARTLET_TIMESTAMP=9", "MARTLET_DELIVERY_COUNT=2",
                #"MARTLET_HEADER_A_B="\" \$x \`y\` \\""#, "MARTLET_BASE64_HEADER_BAD=/w==",
                "MARTLET_BASE64_HEADER_LINE=IgpQQVRIPS8=", "MARTLET_BASE64_HEADER_NON=77++",
                #"MARTLET_HEADER_NULL="""#, #"MARTLET_HEADER_X_LD_PRELOAD_Y="1""#,
                "MARTLET_BASE64_KEY=AA==",
            ]
        )
    }

    @Test func `an environment has a limit, also after quoting`() {
        #expect(lines([("a", Array(repeating: 0x61, count: 60_000))]) != nil)
        #expect(lines([("a", Array(repeating: 0x24, count: 60_000))]) == nil)
        #expect(lines((0...MessageEnvironment.headersMax).map { ("\($0)", nil) }) == nil)
    }

    @Test func `the consumer is told which messages are not worth reading`() throws {
        let limits = try settings("topic: t\nbootstrap: a:1\nvalue_bytes_max: 10").recordLimits
        #expect(limits.valueBytesMax == 10 && limits.headersMax == 500)
    }

    @Test func `the file's name says which template is started`() throws {
        let read = try settings("topic: t\nbootstrap: a:1", file: "re-size.yaml")
        #expect(read.template == "re-size@.service" && read.group == "re-size")
        #expect(read.maxConcurrent == 1)
    }

    @Test(arguments: [
        ("topic: t", "a*.yaml", "must be called"), ("topic: a/b", "a.yaml", "digits, '.'"),
        ("group: g", "a.yaml", "topic is missing"),
        ("topic: t\nuser: u", "a.yaml", "password_file"),
        ("topic: t\nuser: u\npassword: p", "a.yaml", "everybody can read"),
        ("topic: t\nmax_concurrent: 0", "a.yaml", "from 1 to 1000"),
        ("topic: t\ngroup: aufträge", "a.yaml", "ASCII characters"),
    ])
    func `wrong settings are refused`(text: String, file: String, reason: String) {
        let error = #expect(throws: SettingsError.self) {
            try settings("bootstrap: a:1\n\(text)", file: file)
        }
        #expect(error?.description.contains(reason) == true)
    }

    @Test func `the password is read at each login`() throws {
        let folder = try makeFolder()
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let file = "\(folder)/secret"
        try "old".write(toFile: file, atomically: false, encoding: .utf8)
        let given = try settings("topic: t\nbootstrap: a:1\nuser: u\npassword_file: \(file)")
        let options = try given.clientOptions()
        guard case .changingPassword("u", let read, _) = options.login else {
            Issue.record("\(String(describing: options.login))")
            return
        }
        try "new".write(toFile: file, atomically: false, encoding: .utf8)
        #expect(read() == "new")
        try Data(Array("\u{FEFF}windows\r\n".utf8)).write(to: URL(fileURLWithPath: file))
        #expect(read() == "windows")
    }

    @Test func `a check of the settings reads their files, but no credentials`() throws {
        for text in ["tls:\n  ca: PLACEca.crt", "user: u\npassword_file: PLACEsecret"] {
            func named(in place: String) throws -> ActivatorSettings {
                let line = text.replacingOccurrences(of: "PLACE", with: place)
                return try settings("topic: t\nbootstrap: a:1\n\(line)")
            }
            let missing = try named(in: "/nonexistent/")
            #expect(throws: (any Error).self) { try missing.checkFiles() }
            try named(in: "credential:").checkFiles()
        }
    }

    @Test func `a template that would not get its message, or never end, is refused`() throws {
        let read = try settings("topic: t\nbootstrap: a:1")
        let good = [
            "StandardInput": ["file"], "RemainAfterExit": ["0"],
            "EnvironmentFiles": ["/run/martlet-activatord/job/i.env", "0"], "Restart": ["no"],
        ]
        #expect(read.flaw(of: good, instance: "i") == nil)
        for name in ActivatorSettings.checkedProperties {
            #expect(read.flaw(of: good.merging([name: []]) { $1 }, instance: "i") != nil, "\(name)")
        }
    }
}
