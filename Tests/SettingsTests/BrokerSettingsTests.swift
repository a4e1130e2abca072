import Model
import Testing

@testable import Settings

/// The problems of a text, or an empty list when it is accepted.
private func problems(_ text: String) -> [String] {
    do {
        _ = try BrokerSettings.parse(text, file: "b.yaml")
        return []
    } catch {
        return error.description.split(separator: "\n").map(String.init)
    }
}

private let least = "broker_id: 1\ncontrollers: [\"1@127.0.0.1:9190\"]\n"

@Suite struct BrokerSettingsTests {
    @Test func `a list or a group does not pass for auto`() {
        #expect(problems(least + "shards: auto").isEmpty)
        #expect(problems(least + "shards: {count: 2}").count == 1)
        #expect(problems(least + "default_replication_factor: [5]").count == 1)
    }

    @Test(arguments: [
        "peer_tls: {mode: off}", "peer_tls: {mode: on}", "http_tls: off", "http_tls: on",
        "listeners: {client: off}\nclient_listeners: {a: {address: \"127.0.0.1:9093\", tls: on}}",
    ])
    func `on and off mean the same as true and false`(text: String) throws {
        let other = text.replacing(": off", with: ": false").replacing(": on", with: ": true")
        #expect(try BrokerSettings.parse(least + other) == BrokerSettings.parse(least + text))
    }

    @Test func `a check-back is an address or a program, and nothing else`() throws {
        let text = """
            check_backs:
              a: {url: "http://shop.example?x=1"}
              b: {command: [/bin/check, -q], timeout_ms: 50}
            """
        let address = try #require(Address("shop.example:80"))
        let checks = try BrokerSettings.parse(least + text).checkBacks
        #expect(
            checks.map(\.target) == [
                .http(address, path: "/?x=1"), .command(["/bin/check", "-q"]),
            ]
        )
        #expect(checks.map(\.timeout) == [.seconds(5), .milliseconds(50)])
        for wrong in [
            "{}", "{command: [check]}", #"{url: "https://a/"}"#, #"{url: "http://a/b c"}"#,
            #"{url: "http://u:p@a/"}"#, #"{url: "http://a/", command: [/bin/check]}"#,
        ] {
            let found = problems(least + "check_backs: {a: \(wrong)}")
            #expect(found.count == 1 && found[0].contains("check_backs.a"), "\(wrong)")
        }
    }

    @Test func `the least that works has every default`() throws {
        let settings = try BrokerSettings.parse(least)
        #expect(settings.brokerID == 1)
        #expect(settings.dataDirectory == "/var/lib/martlet/broker")
        #expect(settings.listeners.client == Address("127.0.0.1:9092"))
        #expect(settings.listeners.peer == Address("127.0.0.1:9192"))
        #expect(settings.listeners.http == Address("127.0.0.1:9644"))
        #expect(settings.advertised.client == settings.listeners.client)
        #expect(settings.peers.controllers.map(\.description) == ["1@127.0.0.1:9190"])
        #expect(settings.peers.connectTimeout == .seconds(10))
        #expect(settings.peers.deadline == .seconds(30))
        #expect(!settings.peers.insecurePeers)
        #expect(settings.peers.peerAllowList.isEmpty && settings.peers.peerNetworks.isEmpty)
        #expect(settings.autoCreateTopics)
        #expect(settings.autoCreateTopicsPerSecond == 20)
        #expect(settings.recordValidation == .full)
        #expect(settings.defaultPartitions == 1)
        #expect(settings.defaultReplicationFactor == nil)
        #expect(settings.offsetsTopicPartitions == 50)
        #expect(settings.offsetsTopicReplicationFactor == nil)
        #expect(settings.shards == nil)
        #expect(settings.messageBytesMax == 1_048_576)
        #expect(settings.clientMemoryBytes == nil)
        #expect(settings.groups.initialRebalanceDelay == .seconds(3))
        #expect(settings.groups.sessionTimeoutMin == .seconds(6))
        #expect(settings.groups.sessionTimeoutMax == .seconds(1_800))
        #expect(settings.groups.membersMax == 10_000)
        #expect(settings.groups.offsetsRetention == .seconds(7 * 24 * 3_600))
        #expect(settings.stopWait == .seconds(60))
        #expect(settings.log.walFileBytes == 67_108_864)
        #expect(settings.log.walFiles == 16)
        #expect(settings.log.tailCacheBytes == 67_108_864)
        #expect(settings.log.segmentBytes == 1_073_741_824)
        #expect(settings.logLevel == .info)
        #expect(settings.rack == nil)
        #expect(settings.autoLeaderRebalance)
    }

    @Test func `every key can be given`() throws {
        let settings = try BrokerSettings.parse(
            """
            broker_id: 7
            data_directory: d7
            rack: r1
            listeners: {client: "0.0.0.0:1", peer: "[::]:2", http: "127.0.0.1:3"}
            advertised: {client: "a:1", peer: "b:2"}
            controllers: ["3@c:1", "1@a:1", "2@b:1"]
            insecure_peers: true
            peer_allow_list: [10.0.0.0/8]
            peer_networks: ["b@203.0.113.7"]
            inter_broker_connect_timeout_ms: 50
            inter_broker_deadline_ms: 60
            auto_create_topics: false
            auto_create_topics_per_second: 3
            auto_leader_rebalance: false
            record_validation: headers
            default_partitions: 2
            default_replication_factor: 1
            offsets_topic_partitions: 3
            offsets_topic_replication_factor: 2
            shards: 3
            message_bytes_max: 2MiB
            client_memory_bytes: 1GiB
            compaction_memory_bytes: 16MiB
            group_initial_rebalance_delay_ms: 0
            group_min_session_timeout_ms: 1000
            group_max_session_timeout_ms: 2000
            group_max_size: 3
            offsets_retention_minutes: 1
            transaction_topic_partitions: 4
            transaction_topic_replication_factor: 2
            transaction_max_timeout_ms: 3000
            transactional_id_expiration_minutes: 2
            stop_wait_ms: 5
            wal_file_bytes: 3MiB
            wal_files: 2
            tail_cache_bytes: 2MiB
            segment_bytes: 4096KiB
            log_level: debug
            """
        )
        #expect(settings.brokerID == 7)
        #expect(settings.advertised.peer == Address("b:2"))
        #expect(settings.peers.controllers.map(\.id) == [1, 2, 3])
        #expect(settings.peers.peerAllowList == ["10.0.0.0/8"])
        #expect(settings.peers.peerNetworks == ["b@203.0.113.7"])
        #expect(settings.peers.connectTimeout == .milliseconds(50))
        #expect(settings.log.segmentBytes == 4 << 20)
        #expect(settings.shards == 3)
        #expect(settings.clientMemoryBytes == 1 << 30)
        #expect(settings.compactionMemoryBytes == 16 << 20)
        #expect(settings.groups.initialRebalanceDelay == .zero)
        #expect(settings.groups.sessionTimeoutMin == .seconds(1))
        #expect(settings.groups.sessionTimeoutMax == .seconds(2))
        #expect(settings.groups.membersMax == 3)
        #expect(settings.groups.offsetsRetention == .seconds(60))
        #expect(settings.transactions.topicPartitions == 4)
        #expect(settings.transactions.topicReplicas == 2)
        #expect(settings.transactions.timeoutMax == .seconds(3))
        #expect(settings.transactions.idExpiration == .seconds(120))
        #expect(settings.stopWait == .milliseconds(5))
        #expect(settings.logLevel == .debug)
        #expect(!settings.autoCreateTopics && !settings.autoLeaderRebalance)
        #expect(settings.defaultReplicationFactor == 1)
        #expect(settings.offsetsTopicReplicationFactor == 2)
        #expect(settings.autoCreateTopicsPerSecond == 3)
        #expect(settings.recordValidation == .headers)
    }

    @Test func `the longest session timeout is not below the shortest`() {
        let text = least + "group_min_session_timeout_ms: 1800001\n"
        #expect(problems(text).contains { $0.contains("group_max_session_timeout_ms must not") })
        #expect(problems(text + "group_max_session_timeout_ms: 1800001\n") == [])
    }

    @Test func `several data directories take the place of the single one`() throws {
        let text = least + "data_directories: [/a/x, /b/x, rest]\n"
        var settings = try BrokerSettings.parse(text)
        #expect(settings.dataDirectories == ["/a/x", "/b/x", "rest"])
        #expect(settings.dataDirectory == "/a/x")
        #expect(settings.introduction.hasSuffix("data in /a/x, /b/x, rest"))
        settings.dataDirectory = "/c"
        #expect(settings.dataDirectories == ["/c"], "the option wins over all of them")
        let one = try BrokerSettings.parse(least + "data_directories: [/a]\n")
        #expect(one.keysChanged(since: try .parse(least + "data_directory: /a\n")) == [])
        #expect(one.keysChanged(since: settings) == ["data_directory"])
        #expect(one.keysChanged(since: try .parse(text)) == ["data_directories"])
    }

    @Test(
        arguments: [
            ("[]", "data_directories must name at least one directory"),
            ("/a", "data_directories must be a list of at most 32 texts, not \"/a\""),
            ("[/a, /b/../a/.]", "data_directories names \"/b/../a/.\" twice"),
            ("[/a, /ab, /a/b]", "data_directories: \"/a/b\" lies in \"/a\""),
            ("[x/y/z, ./x/y/]", "data_directories: \"x/y/z\" lies in \"./x/y/\""),
            ("[/a]\ndata_directory: /b", "data_directories and data_directory exclude each other"),
        ]
    ) func `data directories are different disks`(list: String, sentence: String) {
        let found = problems(least + "data_directories: \(list)\n")
        #expect(found.count == 1)
        #expect(found.first?.hasPrefix("b.yaml:3: \(sentence)") == true)
    }

    @Test(arguments: ["data_directory: ~/a", "data_directory: $HOME", "data_directories: [~/a]"])
    func `a path that only a shell understands is refused`(line: String) {
        let found = problems(least + line + "\n")
        #expect(found.count == 1)
        #expect(found.first?.contains("is not replaced here") == true)
        #expect(problems(least + "data_directory: ./~/a\n") == [])
    }

    @Test func `a number of copies is auto or a number`() throws {
        let settings = try BrokerSettings.parse(least + "default_replication_factor: auto\n")
        #expect(settings.defaultReplicationFactor == nil)
        #expect(
            problems(least + "default_replication_factor: many\n")[0]
                .contains("default_replication_factor must be auto or a whole number from 1 to 9")
        )
    }

    @Test func `super users are written as User:NAME, and nobody needs rights by default`() throws {
        #expect(try BrokerSettings.parse(least).access.isEnforced == false)
        #expect(try !BrokerSettings.parse(least + "authorization: off\n").access.isEnforced)
        let text = "authorization: on\nsuper_users: [\"User:admin\", \"User:b:c\"]\n"
        let access = try BrokerSettings.parse(least + text).access
        #expect(access.isEnforced && access.superUsers == [Principal("admin"), Principal("b:c")])
        #expect(
            problems(least + "super_users: [admin]\n")
                == ["b.yaml:3: super_users holds \"admin\", not User:NAME"]
        )
    }

    @Test func `an unknown key names its line and the nearest key`() {
        #expect(
            problems(least + "wal_file_byte: 1\n")
                == ["b.yaml:3: unknown key \"wal_file_byte\", did you mean \"wal_file_bytes\"?"]
        )
        #expect(
            problems(least + "listeners:\n  clent: 127.0.0.1:1\n")
                == [
                    "b.yaml:4: unknown key \"listeners.clent\", did you mean \"listeners.client\"?"
                ]
        )
        #expect(
            problems(least + "zebra_crossing_lights: 1\n")[0].contains("; known are advertised,")
        )
    }

    @Test func `0 is a broker's number like any other`() throws {
        let text = least.replacing("broker_id: 1", with: "broker_id: 0")
        #expect(try BrokerSettings.parse(text).brokerID == 0)
        #expect(problems(least.replacing("broker_id: 1", with: "broker_id: -1")).count == 1)
    }

    @Test func `missing keys are all named`() {
        #expect(
            problems("log_level: info\n")
                == [
                    "b.yaml: broker_id is missing: a number that no other broker of the cluster "
                        + "has",
                    "b.yaml: controllers is missing: a list of all controllers, such as "
                        + "[\"1@127.0.0.1:9190\"]",
                ]
        )
        #expect(problems("").count == 2)
        #expect(problems("broker_id:\n") == problems(""))
        #expect(problems("# only a comment\n").count == 2)
        #expect(problems(least + "rack:\n") == [])
    }

    @Test(
        arguments: [
            ("wal_files: 1", "wal_files must be a whole number from 2 to 1024, not \"1\""),
            ("wal_files: [1]", "wal_files must be a whole number from 2 to 1024, not a list"),
            (
                "wal_file_bytes: 64MB",
                "wal_file_bytes must be a size from 1MiB to 1GiB, such as 64MiB, not \"64MB\""
            ),
            (
                "segment_bytes: 99999999999GiB",
                "segment_bytes must be a size from 1MiB to 1GiB, such as 64MiB, "
                    + "not \"99999999999GiB\""
            ),
            (
                "message_bytes_max: 64MiB",
                "message_bytes_max must be a size from 1KiB to 32MiB, such as 32MiB, not \"64MiB\""
            ),
            ("insecure_peers: yes", "insecure_peers must be true or false, not \"yes\""),
            (
                "log_level: loud",
                "log_level must be one of trace, debug, info, notice, warning, error, critical, "
                    + "not \"loud\""
            ),
            (
                "inter_broker_deadline_ms: -1",
                "inter_broker_deadline_ms must be a whole number from 10 to 600000, not \"-1\""
            ),
            ("listeners: 9092", "listeners must be a group of keys, not \"9092\""),
            (
                "listeners: {client: 9092}",
                "listeners.client must be an address host:port, such as 127.0.0.1:9092, "
                    + "not \"9092\""
            ),
            (
                "peer_allow_list: a",
                "peer_allow_list must be a list of at most 1000 texts, not \"a\""
            ),
            ("rack: {a: b}", "rack must be a text, not a group of keys"),
            (
                "wal_file_bytes: 1MiB",
                "wal_file_bytes is 1MiB, which carries messages of up to 1032192 bytes, "
                    + "but message_bytes_max is 1MiB"
            ),
            (
                "disk_full_percent: 9",
                "disk_full_percent is 9, but must not be above disk_low_percent, which is 5"
            ),
        ]
    ) func `a bad value is a sentence with its line`(line: String, sentence: String) {
        #expect(problems(least + line + "\n") == ["b.yaml:3: \(sentence)"])
    }

    @Test(
        arguments: [
            ("[\"127.0.0.1:9190\"]", "not ID@HOST:PORT"),
            ("[\"0@127.0.0.1:9190\"]", "not ID@HOST:PORT"),
            ("[\"1@127.0.0.1\"]", "not ID@HOST:PORT"),
            ("[\"1@a:1\", \"1@b:1\", \"2@c:1\"]", "names controller 1 twice"),
            ("[\"1@a:1\", \"2@a:1\", \"3@c:1\"]", "names the address a:1 twice"),
            ("[\"1@a:1\", \"2@b:1\"]", "names 2, but a cluster has 1, 3 or 5 controllers"),
            ("[]", "names 0, but a cluster has 1, 3 or 5 controllers"),
        ]
    ) func `a wrong list of controllers is refused`(list: String, reason: String) {
        let found = problems("broker_id: 1\ncontrollers: \(list)\n")
        #expect(found.count == 1)
        #expect(found.first?.contains(reason) == true)
    }

    @Test func `a peer listener off loopback needs insecure_peers`() {
        let outside = "listeners: {peer: \"10.0.0.1:9192\"}\n"
        #expect(problems(least + outside).first?.contains("set insecure_peers: true") == true)
        #expect(problems(least + outside + "insecure_peers: true\n") == [])
        #expect(problems(least + "listeners: {peer: \"127.evil.example.com:1\"}\n").count == 1)
        for host in ["localhost", "127.0.0.9", "[::1]"] {
            #expect(problems(least + "listeners: {peer: \"\(host):9192\"}\n") == [])
        }
    }

    @Test func `with TLS a peer listener may be anywhere, and the usual files are read`() throws {
        let off = try BrokerSettings.parse(least).peers.tls
        #expect(off.mode == .off && off.revoked == nil && off.identity == .standard)
        #expect(off.certificate == "/etc/martlet/tls/peer.crt")
        #expect(off.key == "/etc/martlet/tls/peer.key")
        #expect(off.authorities == "/etc/martlet/tls/peer-ca.crt")
        let outside = least + "listeners: {peer: \"10.0.0.1:9192\"}\n"
        #expect(problems(outside + "peer_tls: {mode: on}\n") == [])
        #expect(problems(outside + "peer_tls: {mode: optional}\n").count == 1)
        #expect(problems(outside + "insecure_peers: true\npeer_tls: {mode: optional}\n") == [])
        let all = try BrokerSettings.parse(
            least + "peer_tls: {mode: on, certificate: c, key: k, ca: a, revoked: r, "
                + "identity: \"x://{id}.{role}\"}\n"
        )
        #expect(all.peers.tls.identity.uri(role: "broker", id: 1) == "x://1.broker")
        #expect(all.peers.tls.revoked == "r")
        let wrong = problems(least + "peer_tls: {identity: \"martlet://{role}\"}\n")
        #expect(
            wrong.first?.contains("peer_tls.identity must be a URI with {role} and {id}") == true
        )
    }

    @Test func `a wildcard listener needs an advertised address`() {
        let wildcard = "listeners: {client: \"0.0.0.0:9092\"}\n"
        #expect(problems(least + wildcard).first?.contains("set advertised.client") == true)
        #expect(problems(least + wildcard + "advertised: {client: \"b1:9092\"}\n") == [])
        #expect(problems(least + "advertised: {client: \"0.0.0.0:9092\"}\n").count == 1)
    }
}
