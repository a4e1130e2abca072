import ClusterHarness
import Testing

/// The ways to say who one is: SASL's, and a certificate.
private let mechanisms = [
    "SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "OAUTHBEARER", "certificate",
]

/// A script of ours or a program against the suite's secure cluster.
private struct SecureClient {
    let cluster: ClusterInUse
    let folder: String
    let login: String
    private let sources = "/" + #filePath.split(separator: "/").dropLast().joined(separator: "/")

    init() throws {
        cluster = try #require(ClusterInUse.current)
        (folder, login) = try #require(cluster.secure)
    }

    /// Plays a scenario of `secure.py`.
    func play(_ scenario: String, _ mechanism: String) async throws {
        let result = try await runCommand(
            Places.python,
            [
                "\(sources)/scripts/secure.py", scenario, cluster.bootstrap,
                "secure-\(scenario)-\(mechanism)", mechanism, folder, login,
            ],
            in: cluster.directory
        )
        #expect(result.isSuccess, "\(result.report)")
    }

    /// Runs kcat with librdkafka's settings.
    func kcat(
        _ settings: [String],
        _ arguments: [String],
        input: String? = nil
    ) async throws -> CommandResult {
        try await runCommand(
            "kcat",
            settings.flatMap { ["-X", $0] } + arguments,
            input: input,
            in: cluster.directory,
            within: .seconds(40)
        )
    }

    func java(_ mechanism: String) async throws -> CommandResult {
        let brokers = mechanism == "certificate" ? cluster.bootstrap : login
        return try await runCommand(
            "java",
            [
                "-Dorg.apache.logging.log4j.level=WARN", "-cp",
                "\(sources)/../../.build/clients/java/*", "\(sources)/java/SecureJavaClient.java",
                mechanism, brokers, "secure-kcat", folder, cluster.bootstrap,
            ],
            in: cluster.directory
        )
    }
}

@Suite(
    "Unmodified clients with certificates, passwords and tokens",
    .serialized,
    .enabled(if: Places.isSlowWanted, "needs MARTLET_SLOW=1"),
    .secureCluster
)
struct SecureClientsTests {
    @Test(arguments: Library.allCases, mechanisms)
    func `a library writes and reads where its user may, and nowhere else`(
        library: Library,
        mechanism: String
    ) async throws {
        try await SecureClient().play(library.rawValue, mechanism)
    }

    @Test(arguments: Library.allCases.map(\.rawValue) + ["kcat"])
    func `a right that is taken away ends a producer's work, until it is given back`(
        client: String
    ) async throws {
        try await SecureClient().play("withdrawn-\(client)", "SCRAM-SHA-512")
    }

    /// kcat cannot be given a token.
    ///
    /// It can only make one itself, which nobody has signed.
    @Test func `a token that kcat has made up is refused`() async throws {
        let client = try SecureClient()
        let settings = [
            "bootstrap.servers=\(client.login)", "security.protocol=sasl_ssl",
            "ssl.ca.location=\(client.folder)/client-ca.crt", "sasl.mechanisms=OAUTHBEARER",
            "enable.sasl.oauthbearer.unsecure.jwt=true", "sasl.oauthbearer.config=principal=admin",
        ]
        let answer = try await client.kcat(settings, ["-L", "-m", "2"])
        #expect(!answer.isSuccess && answer.errors.contains("signed with none"), "\(answer.report)")
    }

    @Test(arguments: ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "certificate"])
    func `kcat writes and reads`(mechanism: String) async throws {
        let client = try SecureClient()
        var settings = ["ssl.ca.location=\(client.folder)/client-ca.crt"]
        if mechanism == "certificate" {
            settings += [
                "security.protocol=ssl", "ssl.certificate.location=\(client.folder)/admin.crt",
                "ssl.key.location=\(client.folder)/admin.key",
                "bootstrap.servers=\(client.cluster.bootstrap)",
            ]
        } else {
            settings += [
                "security.protocol=sasl_ssl", "sasl.mechanisms=\(mechanism)",
                "bootstrap.servers=\(client.login)", "sasl.username=alice",
            ]
        }
        let password = "sasl.password=open sesame, or: \"never\", \\ = ,"
        let group = "secure-kcat-\(mechanism)"
        let line = "by \(mechanism)"
        let own = settings + [password]
        let sent = try await client.kcat(own, ["-P", "-t", "secure-kcat"], input: "\(line)\n")
        #expect(sent.isSuccess, "\(sent.report)")
        let read = try await client.kcat(
            own + ["auto.offset.reset=earliest"],
            ["-G", group, "-e", "-q", "secure-kcat"]
        )
        #expect(read.output.split(separator: "\n").contains { $0 == line }, "\(read.report)")
        guard mechanism != "certificate" else { return }
        let wrong = try await client.kcat(settings + ["sasl.password=no"], ["-L", "-m", "5"])
        #expect(!wrong.isSuccess, "\(wrong.report)")
        #expect(wrong.errors.lowercased().contains("authentication"), "\(wrong.report)")
    }

    @Test func `whoever speaks no TLS, or shows no certificate, gets no answer`() async throws {
        let client = try SecureClient()
        for brokers in [client.login, client.cluster.bootstrap] {
            let plain = ["bootstrap.servers=\(brokers)"]
            #expect(try await !client.kcat(plain, ["-L", "-m", "3"]).isSuccess)
        }
        let nameless = [
            "bootstrap.servers=\(client.cluster.bootstrap)", "security.protocol=ssl",
            "ssl.ca.location=\(client.folder)/client-ca.crt",
        ]
        #expect(try await !client.kcat(nameless, ["-L", "-m", "3"]).isSuccess)
    }

    @Test(
        .enabled(if: areOtherClientsWanted, "needs MARTLET_ALL=1"),
        arguments: mechanisms
    )
    func `the official Java client writes and reads`(mechanism: String) async throws {
        let result = try await SecureClient().java(mechanism)
        #expect(result.isSuccess, "\(result.report)")
    }
}
