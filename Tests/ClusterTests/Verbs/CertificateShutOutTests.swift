import ClusterHarness
import Testing

extension ClusterTests {
    @Suite("martlet cert, when somebody is to be shut out")
    struct CertificateShutOutTests {
        /// Runs lines of a shell, which all have to succeed, beside the store `s`.
        ///
        /// - Returns: what they have said on standard error.
        private func errors(of lines: String) async throws -> String {
            let folder = try Places.makeDirectory("cert")
            defer { Places.remove(folder) }
            let tool = try Places.product("martlet-cert")
            let script = """
                set -e; cert() { '\(tool)' "$@"; }
                cert init --broker 1=b1 --client app --out s
                mkdir e; echo 'broker_id: 1' > e/brokerd.yaml
                echo 'controllers: ["1@127.0.0.1:9190"]' >> e/brokerd.yaml
                \(lines)
                """
            let run = try await runCommand("sh", ["-c", script], in: folder)
            #expect(run.isSuccess, "\(run.report)")
            return run.errors
        }

        @Test(arguments: ["revoke app", "renew app --new-keys"])
        func `an old copy of the authorities revokes the newest one, too`(words: String)
            async throws
        {
            let lines = """
                cp -a s/authorities old; cert renew app --out s
                rm -r s/authorities; mv old s/authorities
                cert \(words) --out s
                test $(grep -c '# app' s/machines/b1/client-revoked) = 2
                """
            let said = try await errors(of: lines)
            #expect(said.contains("may be an old copy"), "\(said)")
        }

        @Test(arguments: ["revoke b1", "renew b1 --new-keys", "revoke app", "renew b1"])
        func `who revokes a machine hears of the mode optional`(words: String) async throws {
            let said = try await errors(of: "cert \(words) --out s")
            let isRevoked = words == "revoke b1" || words.hasSuffix("--new-keys")
            #expect(said.contains("peer_tls.mode: on") == isRevoked, "\(said)")
        }

        @Test func `a number in the name of a client does not count as revoked`() async throws {
            let lines = """
                cert revoke app --out s; serial=$(tail -1 s/machines/b1/client-revoked)
                printf '0a  # x\\342\\200\\250%s\\n' "$serial" > s/authorities/clients/revoked
                cert revoke app --out s
                """
            _ = try await errors(of: lines)
        }

        @Test func `install refuses a list that the daemons would refuse`() async throws {
            let lines = """
                echo '4141 20270105' >> s/machines/b1/client-revoked
                if cert install s/machines/b1 --etc e; then exit 1; fi
                test ! -e e/tls
                """
            let said = try await errors(of: lines)
            #expect(said.contains("is no serial number"), "\(said)")
        }

        @Test(arguments: ["revoke app", "renew app", "init --client other"])
        func `a list with a wrong line is not spread`(words: String) async throws {
            let lines = """
                echo '4141 20270105' >> s/authorities/clients/revoked; cp -a s before
                if cert \(words) --out s; then exit 1; fi
                diff -r before s
                """
            let said = try await errors(of: lines)
            #expect(said.contains("clients/revoked is no serial number"), "\(said)")
        }

        @Test(arguments: ["s/client-revoked/own/", "s/revoked: \\(.*\\)/revoked: '\\1'/"])
        func `admin stays out if the list is written otherwise`(edit: String) async throws {
            let lines = """
                cert install s/machines/b1 --etc e
                sed -i -e '/^super_users:/d' -e "\(edit)" e/brokerd.yaml
                cert install s/machines/b1 --etc e
                if grep User:admin e/brokerd.yaml; then exit 1; fi
                """
            let said = try await errors(of: lines)
            #expect(said.contains("names another file") == edit.contains("own"), "\(said)")
        }

        @Test func `install says that it cannot look into a group on one line`() async throws {
            let lines = """
                echo 'tls: {certificate: /c, key: /k, client_ca: /a}' >> e/brokerd.yaml
                cert install s/machines/b1 --etc e
                """
            let said = try await errors(of: lines)
            #expect(said.contains("only if tls.revoked names it"), "\(said)")
        }

        @Test(arguments: ["/^# /d", "s/client-revoked/own/"])
        func `admin stays out if the groups stand on one line each`(edit: String) async throws {
            let lines = """
                echo 'peer_tls: {mode: on, certificate: /c, key: /k, ca: /a}' >> e/brokerd.yaml
                cert install s/machines/b1 --etc e; grep User:admin e/brokerd.yaml
                sed -i -e '/^super_users:/d' -e '/^tls:/,$d' e/brokerd.yaml
                echo 'tls: {certificate: /c, key: /k, client_ca: /a, revoked: /client-revoked}' \\
                    >> e/brokerd.yaml
                sed -i '\(edit)' e/brokerd.yaml
                cert install s/machines/b1 --etc e
                if grep User:admin e/brokerd.yaml; then exit 1; fi
                """
            _ = try await errors(of: lines)
        }

        @Test func `install says that the settings name another list`() async throws {
            let lines = """
                echo 'tls:' >> e/brokerd.yaml; echo '  revoked: /own' >> e/brokerd.yaml
                cert install s/machines/b1 --etc e
                """
            let said = try await errors(of: lines)
            #expect(said.contains("names another file"), "\(said)")
        }

        @Test func `install knows its own files, however the folder is written`() async throws {
            let lines = """
                cert install s/machines/b1 --etc e; cp e/brokerd.yaml first; ln -s e link
                for etc in "$PWD/e/" "$PWD/link"; do cert install s/machines/b1 --etc "$etc"; done
                cmp first e/brokerd.yaml
                cert install s/machines/b1 --etc e --credentials --units u
                test $(grep -c ': credential:' e/brokerd.yaml) = 8
                """
            let said = try await errors(of: lines)
            #expect(!said.contains("names another file"), "\(said)")
        }

        @Test(arguments: ["super_users: []", ""])
        func `a later install makes nobody a super user again`(line: String) async throws {
            let lines = """
                cert install s/machines/b1 --etc e; grep User:admin e/brokerd.yaml
                sed -i 's/^super_users:.*/\(line)/' e/brokerd.yaml
                cert install s/machines/b1 --etc e
                if grep User:admin e/brokerd.yaml; then exit 1; fi
                """
            _ = try await errors(of: lines)
        }

        @Test func `lists that lose or miss a revocation are named`() async throws {
            let lines = """
                cert init --broker 2=b2 --client other --out s
                cp -a s/authorities old; cert revoke app --out s
                rm -r s/authorities s/machines/b2/peer.crt; mv old s/authorities
                cert revoke other --out s
                """
            let said = try await errors(of: lines)
            #expect(said.contains("lacks numbers that the machines' lists had"), "\(said)")
            #expect(said.contains("b2 lacks peer.crt"), "\(said)")
        }
    }
}
