import Glibc
import InterBrokerProtocol
import LogCapture
import Logging
import Model
import NIOCore
import Security
import Synchronization
import Testing

@testable import InterBroker

/// Who is obeyed, and who may speak in a daemon's name.
@Suite struct TrustTests {
    private func order(_ peers: Peers, _ change: (inout InterBrokerCaller) -> Void) async -> String
    {
        var caller = Peers.controller
        change(&caller)
        do {
            return try await sendRequest(
                Peers.start(1001),
                to: peers.target,
                from: caller,
                options: peers.call
            ).message
        } catch {
            return error.description
        }
    }

    @Test func `an order without the key is refused, and its epoch does not count`() async throws {
        try await Peers.with { peers in
            let epoch = ControllerEpoch(1 << 63)
            let silent = await order(peers) {
                $0.controllerEpoch = epoch
                $0.orderKey = nil
            }
            #expect(silent == "an order without this broker's key")
            let wrong = await order(peers) {
                $0.controllerEpoch = epoch
                $0.orderKey = Peers.newKey()
            }
            #expect(wrong == "this broker has a new key since its start")
            #expect(peers.metrics.refusals("wrong_order_key") == 2)
            #expect(peers.store.saved == [])
            #expect(await order(peers) { _ in } == "started 1001")
            #expect(peers.store.saved == [5])
        }
    }

    @Test func `a wrong key is warned of only once the right one was shown`() async throws {
        try await Peers.with { peers in
            func warnings() -> Int {
                peers.log.lines.count { $0.level == .warning && $0.text.contains(" key") }
            }
            let earlier = Peers.newKey()
            let first = await order(peers) { $0.orderKey = earlier }
            #expect(first == "this broker has a new key since its start")
            #expect(warnings() == 0, "it may be the key of the last start")
            #expect(await order(peers) { _ in } == "started 1001")
            _ = await order(peers) { $0.orderKey = earlier }
            #expect(warnings() == 1)
        }
    }

    @Test func `a leader of an older release is obeyed without a key while it leads`() async throws
    {
        let gate = OrderGate(key: Peers.key, newest: 3, store: MemoryEpochStore())
        await #expect(throws: PeerRefusal.self) { try await gate.admit(4, showing: nil) }
        #expect(await gate.registered(at: 4, showsKey: false), "worth a line in the journal")
        #expect(await !gate.leaderAnswered(showsKey: false), "but only one")
        try await gate.admit(4, showing: nil)
        await #expect(throws: PeerRefusal.self) { try await gate.admit(4, showing: Peers.newKey()) }
        #expect(await !gate.leaderAnswered(showsKey: true))
        await #expect(throws: PeerRefusal.self) { try await gate.admit(4, showing: nil) }
        try await gate.admit(4, showing: Peers.key)
    }

    @Test func `an epoch that nobody led in ends with the first registration`() async throws {
        let store = MemoryEpochStore()
        let gate = OrderGate(key: Peers.key, newest: ControllerEpoch(1 << 63), store: store)
        await #expect(throws: PeerRefusal.self) { try await gate.admit(7, showing: Peers.key) }
        _ = await gate.registered(at: 7, showsKey: true)
        try await gate.admit(7, showing: Peers.key)
        #expect(store.saved == [7])
        // From then on the epoch is one that a leader has shown, and never goes back.
        try await gate.admit(9, showing: Peers.key)
        _ = await gate.registered(at: 8, showsKey: true)
        #expect(await gate.newest == 9)
    }

    // MARK: Addresses

    /// Says what becomes of a request in a broker's name when the cluster knows it at `place`.
    private func speak(
        at place: PeerPlace,
        _ networks: [String] = []
    ) async throws -> String {
        let table = [
            RequestConfig(
                .deleteTopics,
                .metadataWrite,
                ClosureHandler<ControllerDeleteTopicsRequest> { _, _ in .success(.init(topics: []))
                }
            )
        ]
        let change: (inout ListenerOptions, inout PeerChecks) -> Void = { _, checks in
            checks.role = .controller
            checks.placeOf = { role, id in role == .broker && id == 3 ? place : .nowhere }
        }
        let answer = Mutex("")
        let calledFrom = try PeerNetworks(texts: networks)
        try await Peers.with(table, change: change) { peers in
            peers.listener.use(calledFrom)
            let text: String
            do throws(InterBrokerError) {
                _ = try await sendRequest(
                    ControllerDeleteTopicsRequest(topics: []),
                    to: peers.target,
                    from: Peers.broker,
                    options: peers.call
                )
                text = "done"
            } catch {
                text = error.description
            }
            answer.withLock { $0 = text }
        }
        return answer.withLock { $0 }
    }

    @Test func `a request in a broker's name counts only from that broker's address`() async throws
    {
        #expect(try await speak(at: .at(["127.0.0.1:9192"])) == "done")
        #expect(try await speak(at: .at(["localhost:9192"])) == "done")
        #expect(try await speak(at: .at(["192.0.2.7:9192", "localhost:9192"])) == "done")
        #expect(
            try await speak(at: .at(["192.0.2.7:9192"]))
                == """
                broker 3 is known at 192.0.2.7:9192, not at 127.0.0.1: if it calls from there as \
                well, add "192.0.2.7@127.0.0.1" to peer_networks of controller 2
                """
        )
        #expect(try await speak(at: .nowhere) == "unknown peer: broker 3")
        #expect(try await speak(at: .unknown) == "done")
    }

    @Test func `a broker behind NAT is believed once the settings say from where it calls`()
        async throws
    {
        let place = PeerPlace.at(["192.0.2.7:9192"])
        #expect(try await speak(at: place, ["192.0.2.7@127.0.0.1"]) == "done")
        #expect(try await speak(at: place, ["192.0.2.7@127.0.0.0/8"]) == "done")
        for other in ["192.0.2.8@127.0.0.1", "192.0.2.7@127.0.0.2"] {
            #expect(try await speak(at: place, [other]).hasPrefix("broker 3 is known at 192.0.2.7"))
        }
        #expect(try await speak(at: .nowhere, ["192.0.2.7@127.0.0.1"]) == "unknown peer: broker 3")
    }

    @Test func `the settings say of strangers' hosts, too, from where they call`() async throws {
        let hosts = HostAddresses { _ in [] }
        let gateway = try bits("203.0.113.7")
        #expect(await hosts.holds(gateway, stranger: "b2") == false)
        hosts.use(try PeerNetworks(texts: ["b2@203.0.113.7"]))
        #expect(await hosts.holds(gateway, stranger: "b2") == true)
        #expect(await hosts.holds(gateway, stranger: "b3") == false)
        #expect(await hosts.holds(gateway, ["b3", "b2"]))
        #expect(await !hosts.holds(gateway, ["b3"]))
    }

    @Test func `an operator reads which addresses a host was found to have`() async throws {
        let found: Set = [try bits("192.0.2.2"), try bits("192.0.2.1")]
        let hosts = HostAddresses { $0 == "b1" ? found : [] }
        #expect(await !hosts.holds(try bits("192.0.2.9"), ["b1", "b2"]))
        #expect(await hosts.found(for: "b1") == "192.0.2.1, 192.0.2.2")
        #expect(await hosts.found(for: "b2") == "no address found: check the name server first")
        #expect(await hosts.found(for: "192.0.2.1") == nil)
    }

    private func bits(_ text: String) throws -> IPAddressBits { try #require(IPAddressBits(text)) }

    @Test func `a host has all addresses of its name, in both families`() async throws {
        let found: Set = [try bits("192.0.2.1"), try bits("2001:db8::1")]
        let hosts = HostAddresses { $0 == "b1" ? found : [] }
        #expect(await hosts.holds(try bits("192.0.2.1"), ["b1"]))
        #expect(await hosts.holds(try bits("::ffff:192.0.2.1"), ["b1"]))
        #expect(await hosts.holds(try bits("2001:db8::1"), ["b0", "b1"]))
        #expect(await !hosts.holds(try bits("192.0.2.2"), ["b0", "b1"]))
    }

    @Test func `two daemons on one machine may call each other by any of its addresses`()
        async throws
    {
        let own = try bits("192.0.2.1")
        let other = try bits("192.0.2.9")
        let loopback = try bits("127.0.1.1")
        let hosts = HostAddresses { host in
            switch host {
            case HostAddresses.thisMachine: [own]
            case "debian": [loopback]
            case "b1": [own]
            default: [other]
            }
        }
        #expect(await hosts.holds(try bits("127.0.0.1"), ["debian"]))
        #expect(await hosts.holds(try bits("127.0.0.1"), ["b1"]))
        #expect(await hosts.holds(own, ["debian"]))
        #expect(await !hosts.holds(try bits("127.0.0.1"), ["b9"]))
        #expect(await !hosts.holds(other, ["b1"]))
    }

    @Test func `a name server that fails takes nobody's address away`() async throws {
        let answers = Mutex<Set<IPAddressBits>?>([try bits("192.0.2.1")])
        let hosts = HostAddresses { $0 == "b1" ? answers.withLock { $0 } : [] }
        let first = try bits("192.0.2.1")
        let second = try bits("192.0.2.2")
        let start = NIODeadline.now()
        #expect(await hosts.holds(first, ["b1"], at: start))
        answers.withLock { $0 = nil }
        let later = start + .seconds(2)
        #expect(await !hosts.holds(second, ["b1"], at: later), "is looked up again, in vain")
        #expect(await hosts.holds(first, ["b1"], at: later))
        answers.withLock { $0 = [second] }
        #expect(await !hosts.holds(second, ["b1"], at: later), "not twice within a second")
        #expect(await hosts.holds(second, ["b1"], at: later + .seconds(2)), "a host may move")
        #expect(await !hosts.holds(first, ["b1"], at: later + .seconds(2)))
    }

    // MARK: Strangers

    @Test func `nothing is kept of the hosts that strangers name`() async throws {
        let own = try bits("192.0.2.1")
        let hosts = HostAddresses { $0 == "b1" ? [own] : nil }
        for number in 0..<1_000 {
            #expect(await hosts.holds(own, stranger: "n\(number)") == false)
        }
        #expect(await hosts.holds(own, stranger: "b1") == true)
        #expect(await hosts.holds(own, stranger: "192.0.2.1") == true)
        // What this machine's own addresses are.
        #expect(await hosts.count <= 1)
    }

    @Test func `a name server that does not answer for strangers holds up no member`() async throws
    {
        let isOver = Atomic(false)
        let running = Atomic(0)
        let most = Atomic(0)
        let own = try bits("192.0.2.1")
        let hosts = HostAddresses { host in
            guard host.hasPrefix("slow") else { return [own] }
            most.max(running.add(1, ordering: .relaxed).newValue, ordering: .relaxed)
            while !isOver.load(ordering: .relaxed) { usleep(1_000) }
            running.subtract(1, ordering: .relaxed)
            return nil
        }
        await withTaskGroup(of: Bool?.self) { group in
            for number in 0..<HostAddresses.strangersMax {
                group.addTask { await hosts.holds(own, stranger: "slow\(number)") }
            }
            while await hosts.count < HostAddresses.strangersMax { await Task.yield() }
            #expect(await hosts.holds(own, stranger: "slow") == nil, "there is a limit")
            #expect(await hosts.holds(own, ["b1"]))
            isOver.store(true, ordering: .relaxed)
            for await answer in group { #expect(answer == false) }
        }
        #expect(most.load(ordering: .relaxed) == 1)
    }
}
