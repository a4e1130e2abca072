import HostNames
import KafkaProtocol
import Model
import NIOCore

/// What a client knows of a cluster and its connections to it.
///
/// - Thread: the client's event loop.
final class ClientCore {
    typealias Completion<T> = (Result<T, KafkaClientError>) -> Void

    private enum Link {
        case connecting([Completion<BrokerConnection>])
        case open(BrokerConnection)
    }

    /// How long an address has to take the first connection, before the next one is called, too.
    private static let headStart = TimeAmount.milliseconds(250)
    /// How long a broker has for its first answers, before another one is called, too.
    static let patience = TimeAmount.seconds(1)

    let loop: any EventLoop
    let options: ClientOptions
    private let bootstrap: [Address]
    /// The addresses whose connections have ended; the most recent one is last.
    ///
    /// Such a broker may take every connection and close it, so the others are asked first.
    private var endedAt: [Address] = []
    private var links: [Address: Link] = [:]
    /// Brokers that may want a login, and have got none.
    private var doubtful: Set<Address> = []
    private(set) var isClosed = false
    /// Why nobody has taken a connection so far; nil once somebody has.
    private var silence: KafkaClientError?
    /// Whether an attempt to connect has ended with a reason of its own.
    private var hasFailed = false
    /// Where the names of hosts are looked up; tests set it.
    var lookUps = HostLookUps.ofClients

    /// The cluster that the first metadata named.
    var clusterID: String?
    /// The ids of other clusters, by the addresses at which they have answered.
    var otherClusters: [Address: String] = [:]
    /// The brokers that the last metadata named.
    var brokers: [Int32: Address] = [:]
    /// The broker that takes administrative requests, or -1.
    var controllerID: Int32 = -1
    /// The broker that is asked where any would do, while the connection to it is open.
    var preferred: Address?
    /// The topics that were asked about.
    var topics: [String: TopicDescription] = [:]
    /// The topics that a refresh asks about.
    var wantedTopics: Set<String> = []
    var refreshWaiters: [Completion<Void>] = []
    var isRefreshing = false
    /// The kinds of calls that have got no answer, and may have had their effect all the same.
    var unanswered: Set<ApiKey> = []
    /// Whether a change has timed out, here or at a broker; the controllers may have made it.
    var hasChangeTimedOut = false

    init(loop: any EventLoop, bootstrap: [Address], options: ClientOptions) {
        self.loop = loop
        self.bootstrap = bootstrap
        self.options = options
        silence = .unreachable(
            addresses: bootstrap.map(\.description),
            reason: "nothing came back so far"
        )
    }

    /// Like ``silence``, but no broker is blamed while none has been called yet.
    var explainedSilence: KafkaClientError? {
        guard silence != nil, let first = bootstrap.first,
            bootstrap.allSatisfy({ lookUps.isLookingUp($0.host) }), !hasFailed
        else { return silence }
        let reason = NameFailure.unanswered(first.host).description
        return .unreachable(addresses: bootstrap.map(\.description), reason: reason)
    }

    /// Runs `body` on the loop after a pause.
    func after(_ pause: TimeAmount, _ body: @escaping () -> Void) {
        loop.assumeIsolated().scheduleTask(in: pause, body)
    }

    // MARK: Connections

    /// Gives the connection to an address, opening it if there is none.
    func connection(to address: Address, _ completion: @escaping Completion<BrokerConnection>) {
        guard !isClosed else { return completion(.failure(.closed)) }
        switch links[address] {
        case .open(let connection): completion(.success(connection))
        case .connecting(let waiters): links[address] = .connecting(waiters + [completion])
        case nil:
            links[address] = .connecting([completion])
            BrokerConnection.open(
                address,
                on: loop,
                options: options,
                lookUps: lookUps,
                asksForLogin: doubtful.contains(address)
            ) { [self] in
                silence = nil
            } completion: { [self] result in
                checkCluster(of: result) { self.opened(address, $0) }
            }
        }
    }

    private func opened(_ address: Address, _ result: Result<BrokerConnection, KafkaClientError>) {
        guard case .connecting(let waiters) = links[address] else {
            if case .success(let connection) = result { connection.fail(.closed) }
            return
        }
        switch result {
        case .success(let connection):
            links[address] = .open(connection)
            connection.onClose = { [self, unowned connection] in
                links[address] = nil
                let known = Set(bootstrap).union(brokers.values)
                endedAt = endedAt.filter { $0 != address && known.contains($0) } + [address]
                if connection.wasLeftAlone { doubtful.insert(address) }
            }
        case .failure(let error):
            if case .unreachable(_, let reason) = error, silence != nil {
                silence = .unreachable(addresses: bootstrap.map(\.description), reason: reason)
                hasFailed = true
            }
            links[address] = nil
        }
        for waiter in waiters { waiter(result) }
    }

    /// Holds the open connections back until they have shown to which cluster they lead.
    ///
    /// While the first address is slow, others are called before any cluster is known.
    func checkOpenConnections(besides known: Address) {
        for case (let address, .open(let connection)) in links where address != known {
            links[address] = .connecting([])
            connection.onClose = nil
            checkCluster(of: .success(connection)) { self.opened(address, $0) }
        }
    }

    /// The connection to an address, if there is one already.
    func openConnection(to address: Address) -> BrokerConnection? {
        guard case .open(let connection) = links[address], !connection.isClosed else { return nil }
        return connection
    }

    /// Whether any connection is open.
    var isConnected: Bool { links.keys.contains { openConnection(to: $0) != nil } }

    /// The correlation ids of the fetches whose answers have come in part.
    var arrivingFetches: [Address: Int32] {
        links.keys.reduce(into: [:]) { $0[$1] = openConnection(to: $1)?.arrivingFetch }
    }

    /// The addresses that were given or learned, in the order in which they are called.
    private var addressesToTry: [Address] {
        var addresses = bootstrap
        for id in brokers.keys.sorted() {
            if let address = brokers[id], !addresses.contains(address) {
                addresses.append(address)
            }
        }
        let last = endedAt.filter { addresses.contains($0) }
        return addresses.filter { !last.contains($0) } + last
    }

    /// Gives a connection to any broker: an open one, or the first that can be opened.
    func anyConnection(_ completion: @escaping Completion<BrokerConnection>) {
        if let preferred, let connection = openConnection(to: preferred) {
            return completion(.success(connection))
        }
        for case .open(let connection) in links.values where !connection.isClosed {
            return completion(.success(connection))
        }
        let addresses = addressesToTry
        var waiter: Completion<BrokerConnection>? = completion
        // A machine that is off refuses nothing, and a tool would give up while it waits for it.
        for (place, address) in addresses.enumerated().dropFirst() {
            let callToo = { [self] in
                guard waiter != nil else { return }
                connection(to: address) { result in
                    if case .success = result { waiter.take()?(result) }
                }
            }
            after(Self.headStart * place) { [self] in
                if silence != nil || links[address] != nil { callToo() }
            }
            // The kernel takes connections for a frozen broker. A login takes time, too.
            after(Self.patience * place, callToo)
        }
        open(firstOf: addresses, tried: [], reason: "no address was given", strange: nil) {
            waiter.take()?($0)
        }
    }

    /// Gives a connection to an address, or to any broker if there is none.
    func connection(to address: Address?, _ completion: @escaping Completion<BrokerConnection>) {
        guard let address else { return anyConnection(completion) }
        connection(to: address, completion)
    }

    /// Opens the first connection that can be opened.
    ///
    /// `strange` is what the last one said if all that were tried have answered, and not as brokers
    /// do: to try again would not help.
    private func open(
        firstOf addresses: [Address],
        tried: [String],
        reason: String,
        strange: KafkaClientError?,
        _ completion: @escaping Completion<BrokerConnection>
    ) {
        guard let first = addresses.first else {
            if case .badAnswer(let address, let reason) = strange {
                let reason = "this is no port for Kafka clients (\(reason))"
                return completion(.failure(.badAnswer(address: address, reason: reason)))
            }
            return completion(
                .failure(strange ?? .unreachable(addresses: tried, reason: reason))
            )
        }
        connection(to: first) { [self] result in
            switch result {
            // Another broker would not take a wrong password either.
            case .success, .failure(.closed), .failure(.login): completion(result)
            case .failure(let error):
                var (reason, isStrange) = (error.description, false)
                if case .unreachable(_, let inner) = error { reason = inner }
                switch error {
                case .badAnswer, .encryption: isStrange = true
                default: break
                }
                open(
                    firstOf: Array(addresses.dropFirst()),
                    tried: tried + [first.description],
                    reason: reason,
                    strange: isStrange && (tried.isEmpty || strange != nil) ? error : nil,
                    completion
                )
            }
        }
    }

    /// Closes the connection to a broker that knows no cluster; the others are asked first now.
    func leave(_ connection: BrokerConnection) -> KafkaClientError {
        let error = KafkaClientError.noCluster(address: connection.address.description)
        connection.fail(error)
        return error
    }

    /// Calls back when the brokers have read all that was sent, or their connections have ended.
    ///
    /// A broker answers in order, so any answer tells that.
    func whenRead(_ done: @escaping () -> Void) {
        var left = 1
        func ended() {
            left -= 1
            if left == 0 { done() }
        }
        for case .open(let connection) in links.values {
            left += 1
            call(.metadata, MetadataRequest(describing: []), over: connection) {
                [self] (result: Result<MetadataResponse, KafkaClientError>) in
                guard case .failure = result else { return ended() }
                // Without answers, this is how a broker says that it leads no more.
                refresh { _ in ended() }
            }
        }
        ended()
    }

    /// Closes all connections; what is awaited fails.
    func close() {
        isClosed = true
        let open = links
        links = [:]
        for link in open.values {
            switch link {
            case .open(let connection): connection.fail(.closed)
            case .connecting(let waiters): for waiter in waiters { waiter(.failure(.closed)) }
            }
        }
    }

    // MARK: Calls

    /// Sends a request over a connection and reads its answer.
    func call<Request: KafkaMessage, Response: KafkaMessage>(
        _ api: ApiKey,
        _ request: Request,
        over connection: BrokerConnection,
        version fixed: Int16? = nil,
        timeout: TimeAmount? = nil,
        _ completion: @escaping Completion<Response>
    ) {
        guard let version = fixed ?? connection.version(of: api) else {
            return completion(.failure(.unsupported(api)))
        }
        connection.send(api, version: fixed, timeout: timeout) { writer, version in
            request.write(to: &writer, version: version)
        } completion: { [weak self] result in
            if case .failure = result { self?.unanswered.insert(api) }
            completion(Self.read(api, version, result, connection))
        }
    }

    static func read<Response: KafkaMessage>(
        _ api: ApiKey,
        _ version: Int16,
        _ result: Result<KafkaReader, KafkaClientError>,
        _ connection: BrokerConnection
    ) -> Result<Response, KafkaClientError> {
        result.flatMap { reader in
            var reader = reader
            do {
                return .success(try Response(reading: &reader, version: version))
            } catch {
                return .failure(connection.bad("\(api): \(error)"))
            }
        }
    }
}
