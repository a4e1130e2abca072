import Certificates
import ClusterHarness
import Glibc
import Testing

extension ClusterTests {
    @Suite("Certificates, passwords and rights")
    struct SecurityTests {
        private static var secure: ClusterShape {
            var shape = ClusterShape()
            shape.isSecure = true
            return shape
        }

        @Test func `users do what they have rights for, and nothing else`() async throws {
            try await TestCluster.run("users", Self.secure) { cluster in
                try await cluster.create("orders", partitions: 3)
                try await cluster.create("salaries", partitions: 1)
                try await cluster.make(user: "app", password: "open sesame")
                let app = ToolUser.named("app", password: "open sesame")
                let early = try await cluster.tool(
                    as: app,
                    "produce",
                    ["orders", "--timeout", "5"],
                    input: "early\n"
                )
                #expect(!early.isSuccess, "nothing was allowed yet")
                try await cluster.allow("app", ["--write", "orders", "--read", "orders"])
                let sent = try await cluster.tool(as: app, "produce", ["orders"], input: "hello\n")
                #expect(sent.isSuccess, "\(sent.report)")
                let read = try await cluster.tool(as: app, "consume", ["orders", "-e"])
                #expect(read.output == "hello\n", "\(read.report)")
                for (verb, arguments, input) in [
                    ("produce", ["salaries", "--timeout", "5"], "more\n"),
                    ("consume", ["salaries", "-e", "--timeout", "5"], ""),
                    ("topic", ["create", "others"], ""), ("topic", ["delete", "orders"], ""),
                    ("user", ["delete", "app"], ""),
                ] {
                    let refused = try await cluster.tool(as: app, verb, arguments, input: input)
                    #expect(!refused.isSuccess, "\(verb) \(arguments): \(refused.report)")
                }
                let listed = try await cluster.tool(as: app, "topic", ["list"])
                #expect(listed.output == "orders\n", "\(listed.report)")
                for question in [["status"], ["health"], ["doctor"], ["can-stop", "1"]] {
                    let hidden = try await cluster.tool(as: app, "cluster", question)
                    #expect(hidden.exit == .status(77), "\(question): \(hidden.report)")
                    #expect(hidden.errors.contains("allow --context ADMIN "), "\(hidden.report)")
                }
                let stranger = ToolUser.named("app", password: "open sesam")
                let wrong = try await cluster.tool(as: stranger, "topic", ["list"])
                #expect(!wrong.isSuccess && wrong.errors.contains("password"), "\(wrong.report)")
                let salaries = try await cluster.tool(as: .admin, "consume", ["salaries", "-e"])
                #expect(salaries.isSuccess && salaries.output == "", "\(salaries.report)")
            }
        }

        /// What may be wrong with a broker's certificate.
        private enum Fault: CaseIterable {
            case expired
            case otherAuthority
            case otherNumber
            case otherRole
            case noURI
        }

        @Test func `a broker with a wrong certificate never joins`() async throws {
            var shape = Self.secure
            shape.brokersLater = 1
            try await TestCluster.run("strangers", shape) { cluster in
                let certificates = try cluster.secured()
                let late = cluster.broker(3)
                func isRefused(_ fault: String) async throws {
                    let before = try await cluster.refusedCertificates
                    try late.start()
                    try await eventually("the controller refuses a certificate: \(fault)") {
                        try await cluster.refusedCertificates > before
                    }
                    let brokers = try await cluster.metadata(from: cluster.broker(1)).brokers
                    #expect(brokers.map(\.id).sorted() == [1, 2], "\(fault)")
                    late.send(SIGKILL)
                }
                for fault in Fault.allCases {
                    try certificates.write(
                        Self.peer(3, with: fault, certificates),
                        as: late.peerName
                    )
                    try await isRefused("\(fault)")
                }
                // A right one, until it is revoked.
                let stolen = try certificates.peers.issue(ClusterCertificates.peer("broker", 3))
                try certificates.write(stolen, as: late.peerName)
                try certificates.revokePeer(stolen.certificate.serial)
                let controller = cluster.controllers[0]
                #expect(try await controller.stop() == .status(0))
                try controller.start()
                try await controller.waitUntilReady()
                try await isRefused("revoked")
                // Another one for the same broker.
                try certificates.writeDaemon("broker", 3)
                try await cluster.startAll()
            }
        }

        private static func peer(
            _ number: Int,
            with fault: Fault,
            _ certificates: ClusterCertificates
        ) throws -> CertifiedKey {
            var template = ClusterCertificates.peer("broker", number)
            let now = ClusterCertificates.now
            switch fault {
            case .expired: template.validity = Validity(notBefore: now - 7_200, notAfter: now - 60)
            case .otherAuthority: return try certificates.clients.issue(template)
            case .otherNumber: template.uris = ["martlet://broker/2"]
            case .otherRole: template.uris = ["martlet://controller/\(number)"]
            case .noURI: template.uris = []
            }
            return try certificates.peers.issue(template)
        }

        @Test func `new certificates count after a reload, and no message waits for them`()
            async throws
        {
            try await TestCluster.run("renewal", Self.secure) { cluster in
                let certificates = try cluster.secured()
                try await cluster.create("orders", partitions: 3)
                let load = try await Load(on: cluster, topic: "orders", partitions: 3, writers: 2)
                let start = monotonicMilliseconds()
                for server in cluster.servers {
                    let role = server.program == "brokerd" ? "broker" : "controller"
                    let before = try await cluster.serial(shownBy: server)
                    try certificates.writeDaemon(role, server.number)
                    server.send(SIGHUP)
                    let path = "\(certificates.folder)/\(role)-\(server.number)"
                    let name = server.clientPort == 0 ? "peer" : "server"
                    let new = try Certificate(pem: readFile("\(path).\(name).crt")).serial
                    #expect(new != before)
                    try await eventually("\(server.program)\(server.number) shows it") {
                        try await cluster.serial(shownBy: server) == new
                    }
                }
                _ = try await load.untilWritten(after: monotonicMilliseconds())
                #expect(load.longestWait(after: start) < 5_000)
                _ = try await load.endAndCheck()
                // They also find each other anew.
                cluster.broker(2).send(SIGKILL)
                try await cluster.startAll()
                _ = try await cluster.partitionsInSync("orders")
            }
        }

        @Test func `a plain cluster gets certificates, one daemon after another`() async throws {
            var shape = ClusterShape()
            shape.controllers = 3
            try await TestCluster.run("conversion", shape) { cluster in
                try await cluster.create("orders", partitions: 3)
                let load = try await Load(on: cluster, topic: "orders", partitions: 3, writers: 2)
                let certificates = try ClusterCertificates(in: cluster.directory)
                for server in cluster.servers {
                    let role = server.program == "brokerd" ? "broker" : "controller"
                    try certificates.writeDaemon(role, server.number)
                    try server.addSetting(
                        certificates.peerSettings(role, server.number, mode: "optional")
                    )
                }
                func restartAll() async throws {
                    for server in cluster.servers {
                        #expect(try await server.stop() == .status(0))
                        try server.start()
                        try await server.waitUntilReady()
                        _ = try await cluster.partitionsInSync("orders")
                        _ = try await load.untilWritten(after: monotonicMilliseconds())
                    }
                }
                try await restartAll()
                for server in cluster.servers {
                    try server.changeSetting("mode: optional", to: "mode: on")
                }
                try await restartAll()
                _ = try await load.endAndCheck()
                // Who has no certificate is now refused.
                let plain = cluster.broker(3)
                #expect(try await plain.stop() == .status(0))
                try plain.changeSetting("mode: on", to: "mode: off")
                let before = try await cluster.refusedCertificates
                try plain.start()
                try await eventually("a controller refuses a broker without a certificate") {
                    try await cluster.refusedCertificates > before
                }
            }
        }
    }
}

extension ServerProcess {
    /// The files of what it shows to its peers.
    fileprivate var peerName: String { "broker-\(number).peer" }
}

extension ClusterCertificates {
    /// Adds a serial number to those that daemons refuse.
    fileprivate func revokePeer(_ serial: String) throws {
        try writeFile("\(folder)/peer-revoked", readFile("\(folder)/peer-revoked") + serial + "\n")
    }
}

extension TestCluster {
    /// Makes a user with a password, once the cluster has found out that all daemons know users.
    func make(user: String, password: String) async throws {
        try await asAdmin("user", ["create", user], input: password + "\n")
    }

    /// Gives a user rights.
    func allow(_ user: String, _ rights: [String]) async throws {
        try await asAdmin("acl", ["allow", user] + rights)
    }

    private func asAdmin(_ verb: String, _ arguments: [String], input: String? = nil) async throws {
        try await eventually("martlet \(verb) \(arguments)") {
            let answer = try await tool(as: .admin, verb, arguments, input: input)
            // A new cluster first finds out what its daemons can do.
            guard !answer.isSuccess, answer.errors.contains("Martlet 0.8.0") else {
                try #require(answer.isSuccess, "\(answer.report)")
                return true
            }
            return false
        }
    }

    /// How often the controllers have turned a daemon away for its certificate, or for having none.
    var refusedCertificates: Double {
        get async throws {
            var sum = 0.0
            for controller in controllers {
                let name = #"martlet_peer_refusals_total{reason="certificate"}"#
                sum += try await controller.metric(name) ?? 0
            }
            return sum
        }
    }

    /// The serial number of the certificate that a daemon shows; a broker's is for clients.
    func serial(shownBy server: ServerProcess) async throws -> String? {
        let port = server.clientPort == 0 ? server.peerPort : server.clientPort
        let answer = try await runCommand(
            "openssl",
            ["s_client", "-connect", "127.0.0.1:\(port)"],
            in: "/tmp"
        )
        guard let start = answer.output.firstRange(of: "-----BEGIN CERTIFICATE-----") else {
            return nil
        }
        return try? Certificate(pem: String(answer.output[start.lowerBound...])).serial
    }
}
