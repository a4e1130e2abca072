import ClusterHarness
import Testing

extension ClusterTests {
    @Suite("martlet cert install")
    struct CertificateLineEndTests {
        /// Makes certificates for one broker, and installs them beside its settings.
        private func install(in folder: String) async throws {
            for arguments in [
                ["init", "--broker", "1=b1", "--controller", "1=c1", "--out", "store"],
                ["install", "store/machines/b1", "--etc", folder],
            ] {
                let run = try await runCommand(
                    Places.product("martlet-cert"),
                    arguments,
                    in: folder
                )
                try #require(run.isSuccess, "\(run.report)")
            }
        }

        @Test func `settings with the line ends of Windows get their keys`() async throws {
            let folder = try Places.makeDirectory("cert")
            defer { Places.remove(folder) }
            let root = "/" + #filePath.split(separator: "/").dropLast(4).joined(separator: "/")
            let shipped = readFile("\(root)/configs/broker1.yaml")
            try writeFile("\(folder)/brokerd.yaml", shipped.replacing("\n", with: "\r\n"))
            try await install(in: folder)
            let after = readFile("\(folder)/brokerd.yaml")
            // The text is too long for a report.
            let isOptional = after.contains("\r\n  mode: optional\r\n")
            let isMixed = after.contains { $0 == "\n" }
            #expect(isOptional && !isMixed)
        }

        @Test(arguments: [("[::]", "[::]"), ("[::1]", "0.0.0.0"), ("10.0.0.1", "0.0.0.0")])
        func `new listeners take IPv6 if the broker does`(old: String, new: String) async throws {
            let folder = try Places.makeDirectory("cert")
            defer { Places.remove(folder) }
            let settings = """
                broker_id: 1
                controllers: ["1@c1:9190"]
                insecure_peers: true
                listeners:
                  peer: "\(old):9192"
                advertised:
                  peer: b1:9192

                """
            try writeFile("\(folder)/brokerd.yaml", settings)
            try await install(in: folder)
            #expect(readFile("\(folder)/brokerd.yaml").contains("address: \"\(new):9094\""))
        }
    }
}
