import ClusterHarness
import Testing

extension ClusterTests {
    @Suite("martlet cert, when nobody reads its output")
    struct CertificateEndingTests {
        @Test(arguments: ["revoke b1", "renew b1 --new-keys"])
        func `the machines get the new lists of revoked ones`(words: String) async throws {
            let folder = try Places.makeDirectory("cert")
            defer { Places.remove(folder) }
            let tool = try Places.product("martlet-cert")
            let arguments = ["init", "--broker", "1=b1", "--out", "store"]
            let made = try await runCommand(tool, arguments, in: folder)
            try #require(made.isSuccess, "\(made.report)")
            // The pipe has lost its only reader before the tool starts.
            let line = "mkfifo pipe; exec 3<>pipe 4>pipe 3<&-; '\(tool)' \(words) --out store >&4"
            let run = try await runCommand("sh", ["-c", line], in: folder)
            #expect(run.isSuccess, "\(run.report)")
            for list in ["client-revoked", "peer-revoked"] {
                #expect(readFile("\(folder)/store/machines/b1/\(list)").contains("# b1"))
            }
        }
    }
}
