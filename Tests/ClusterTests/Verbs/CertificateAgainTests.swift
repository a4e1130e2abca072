import ClusterHarness
import Testing

extension ClusterTests {
    @Suite("martlet cert, when it runs twice")
    struct CertificateAgainTests {
        /// Runs lines of the shell in a new folder; they must all succeed.
        private func run(_ lines: String) async throws {
            let folder = try Places.makeDirectory("cert")
            defer { Places.remove(folder) }
            let tool = try Places.product("martlet-cert")
            let script = "set -e; cert() { '\(tool)' \"$@\"; }\n\(lines)"
            let run = try await runCommand("sh", ["-c", script], in: folder)
            #expect(run.isSuccess, "\(run.report)")
        }

        @Test func `a first init that did not end makes admin the next time`() async throws {
            try await run(
                """
                cert init --broker 1=b1 --out s; rm -r s/clients s/machines
                mkdir -p s/clients/app/client.key.new
                if cert init --broker 1=b1 --client app --out s; then exit 1; fi
                rmdir s/clients/app/client.key.new
                cert init --broker 1=b1 --client app --out s; test -f s/clients/admin/client.crt
                rm -r s/clients/admin
                cert init --broker 1=b1 --client app --out s; test ! -e s/clients/admin
                """
            )
        }

        @Test(arguments: [
            "authorities/clients/revoked", "authorities/peers/revoked", "machines/b1/server.crt",
            "machines/b1/peer.crt", "clients/admin/client.crt",
        ])
        func `a second renewal revokes what the first has left`(file: String) async throws {
            try await run(
                """
                cert init --broker 1=b1 --days 10 --out s
                old=$(ls s/authorities/*/issued/*); mkdir s/\(file).new
                if cert renew --new-keys --within 30 --out s; then exit 1; fi
                rmdir s/\(file).new; cert renew --new-keys --within 30 --out s
                for path in $old; do grep -q $(basename $path .crt) s/machines/b1/*-revoked; done
                for path in s/machines/b1/server.crt s/machines/b1/peer.crt s/clients/*/client.crt
                do
                    for copy in $old; do if cmp -s $path $copy; then exit 1; fi; done
                done
                """
            )
        }

        @Test func `a renewal that failed at its end is not followed by nothing is due`()
            async throws
        {
            try await run(
                """
                cert init --broker 1=b1 --days 10 --out s; mkdir s/clients/admin/ca.crt.new
                if cert renew --within 30 --out s; then exit 1; fi
                rmdir s/clients/admin/ca.crt.new
                cert renew --within 30 --out s > said; grep -q '^install all' said
                cert renew --within 30 --out s > said; grep -qx 'nothing is due' said
                """
            )
        }

        @Test func `installs at the same time leave the files of one of them`() async throws {
            try await run(
                """
                cert init --broker 1=b1 --out s; cp -r s/machines/b1 old
                cert renew --new-keys --out s; cp -r s/machines/b1 new
                for round in 1 2 3 4 5 6 7 8 9 10; do
                    mkdir $round; echo 'broker_id: 1' > $round/brokerd.yaml
                    echo 'controllers: ["1@127.0.0.1:9190"]' >> $round/brokerd.yaml
                    cert install old --etc $round --yes & first=$!
                    cert install new --etc $round --yes; wait $first
                    last=new; if cmp -s old/peer.key $round/tls/peer.key; then last=old; fi
                    for name in $(ls $round/tls); do cmp $last/$name $round/tls/$name; done
                done
                """
            )
        }
    }
}
