import InterBrokerProtocol
import Metadata
import Model
import Security

// Who can log in, and with what.
extension ClusterController {
    /// Changes what users log in with.
    func alterUsers(_ request: AlterUsersRequest) async throws(Refusal) -> AlterUsersResponse {
        _ = try requireLeaderState()
        var results: [NamedResult] = []
        for user in request.users {
            do throws(RequestFailure) {
                try await alter(user)
                results.append(NamedResult(name: user.name, errorCode: 0))
            } catch {
                results.append(
                    NamedResult(
                        name: user.name,
                        errorCode: error.code.rawValue,
                        message: error.message
                    )
                )
            }
        }
        // Once the answer says that a user is deleted, no broker may let that user log in.
        await waitForBrokers(until: clock.now + configuration.announceWaitMax)
        return AlterUsersResponse(users: results)
    }

    private func alter(_ user: UserAlteration) async throws(RequestFailure) {
        try require(FeatureLevel.users, in: store.metadata)
        // Before the turn: a very long name would be slow to look up there.
        if let refusal = User.refusal(ofName: user.name) {
            throw RequestFailure(.unacceptableCredential, refusal)
        }
        await takeTurn(.changingUser(user.name))
        defer { endTurn(.changingUser(user.name)) }
        // The metadata of a former leader may lack changes: they cannot show who exists.
        guard leaderState != nil else {
            throw RequestFailure(.notController, ProposalFailure.notLeader.description)
        }
        let change = try validated(user)
        try await commitOrThrow(.changeUser(change))
    }

    /// Throws if a user exists who must not, or the other way round.
    private func requireCondition(of user: UserAlteration, found: User?) throws(RequestFailure) {
        guard let found else {
            guard user.exists == true else { return }
            throw RequestFailure(.resourceNotFound, "there is no user \(user.name)")
        }
        guard user.exists == false else { return }
        // Salts are random. So the same credentials come from the same request, which is sent
        // again because its answer was lost.
        if !user.set.isEmpty, user.set.allSatisfy(found.credentials.contains) { return }
        throw RequestFailure(.duplicateResource, "there is a user \(user.name) already")
    }

    private func validated(_ user: UserAlteration) throws(RequestFailure) -> UserChange {
        let metadata = store.metadata
        // One that an older release has made can still be changed and deleted.
        guard Principal(user.name).canBeReadBack || metadata.user(user.name) != nil else {
            throw RequestFailure(
                .unacceptableCredential,
                "the user's name begins with a combining mark, or has too many"
            )
        }
        // The metadata take both names for one, but rights tell them apart.
        if let other = metadata.user(user.name), Principal(other.name) != Principal(user.name) {
            throw RequestFailure(
                .unacceptableCredential,
                "another user has a name that looks the same, with other Unicode characters"
            )
        }
        for credential in user.set {
            guard let inconsistency = credential.inconsistency else { continue }
            throw RequestFailure(.unacceptableCredential, inconsistency)
        }
        try requireCondition(of: user, found: metadata.user(user.name))
        let known = metadata.user(user.name)?.credentials.map(\.mechanism) ?? []
        for mechanism in user.removed where !known.contains(mechanism) {
            throw RequestFailure(
                .resourceNotFound,
                "user \(user.name) has no credential for \(mechanism.rawValue)"
            )
        }
        var change = UserChange(name: user.name, set: user.set, removed: user.removed)
        if metadata.loginSecret == nil {
            change.loginSecret = SecretBytes(
                (0..<32).map { _ in UInt8.random(in: 0...255, using: &random) }
            )
        }
        return change
    }
}
