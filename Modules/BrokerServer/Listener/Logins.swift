import Metadata
import Model
import NIOCore
public import Security

/// Who can log in, as one event loop knows it, and the thread that checks passwords and tokens.
///
/// - Thread: the event loop of the connections.
final class Logins {
    /// The users with passwords.
    private(set) var users = LoginUsers(ClusterMetadata())
    /// Which tokens are believed; nil for none.
    var tokenRules: TokenRules?
    /// Runs work that takes too long for the event loop.
    let checks: LoginChecks
    /// The users that `users` was made of.
    private var known: [User] = []

    init(eventLoop: any EventLoop) { checks = LoginChecks(eventLoop: eventLoop) }

    /// Takes the users as the metadata have them now; says whether they are others than before.
    func follow(_ metadata: ClusterMetadata) -> Bool {
        guard metadata.users != known else { return false }
        known = metadata.users
        users = LoginUsers(metadata)
        return true
    }

    /// Whether a user who has logged in does not exist any more.
    func isGone(_ user: String) -> Bool { !users.contains(user) }
}

/// Checks that take milliseconds each: a thread makes them one after the other.
///
/// The addresses that clients call from take turns, so that nobody who guesses passwords keeps the
/// others out.
///
/// - Thread: the event loop of the connections.
final class LoginChecks {
    private struct Check {
        /// Whether the client still waits for it.
        let isWanted: () -> Bool
        /// Makes it, and calls back.
        let begin: (@escaping () -> Void) -> Void
        let giveUp: () -> Void
    }

    /// The most that wait; the connections of further clients are closed.
    static let waitingMax = 10_000
    /// The most that wait for one address, which must not take the places of all others.
    static let waitingPerAddressMax = 2_000

    private let background: BackgroundWork
    private var waiting = AddressQueue<Check>()
    private var isBusy = false

    init(eventLoop: any EventLoop) {
        background = BackgroundWork(name: "logins", eventLoop: eventLoop)
    }

    /// How many checks wait.
    var count: Int { waiting.count }

    /// Makes a check when its turn comes; false if too many wait.
    ///
    /// - Parameters:
    ///   - isWanted: asked before the check begins.
    ///   - take: gets the result, or nil if it was not wanted any more.
    func make<Result: Sendable>(
        for address: String,
        isWanted: @escaping () -> Bool,
        check: @escaping @Sendable () -> Result,
        then take: @escaping (Result?) -> Void
    ) -> Bool {
        let own = waiting.count(for: address)
        guard count < Self.waitingMax, own < Self.waitingPerAddressMax else { return false }
        let background = background
        let new = Check(
            isWanted: isWanted,
            begin: { done in
                background.make(
                    check,
                    then: { result in
                        done()
                        take(result)
                    }
                )
            },
            giveUp: { take(nil) }
        )
        waiting.append(new, for: address)
        beginNext()
        return true
    }

    private func beginNext() {
        while !isBusy, let check = waiting.popFirst() {
            guard check.isWanted() else {
                check.giveUp()
                continue
            }
            isBusy = true
            check.begin {
                self.isBusy = false
                self.beginNext()
            }
        }
    }
}

extension BrokerReference {
    /// Lets clients log in with the tokens that these rules describe.
    ///
    /// - Returns: whether others were believed before.
    @discardableResult
    public func believe(_ rules: TokenRules) async throws -> Bool {
        let changes = try await all { broker in
            defer { broker.logins.tokenRules = rules }
            return broker.logins.tokenRules != rules
        }
        return changes.contains(true)
    }
}
