import InterBrokerProtocol
import KafkaProtocol
import Metadata
import Model
import NIOCore
import Security

/// DescribeUserScramCredentials and AlterUserScramCredentials: who can log in with a password.
///
/// What is told comes from this broker's copy of the metadata; changes are the controller leader's.
/// What a password was hashed to ends here: the controllers get keys that only check it.
enum UserHandlers {
    /// Why a user is not told of or changed.
    private struct Failure: Error {
        let error: KafkaError
        let message: String
    }

    private static func mechanism(_ number: Int8) throws(Failure) -> SaslMechanism {
        let known = SaslMechanism.scramNumbers.first { $0.number == number }
        if let known { return known.mechanism }
        throw Failure(error: .unsupportedSaslMechanism, message: "Unknown SCRAM mechanism")
    }
}

// MARK: Description

extension UserHandlers {
    private typealias Described =
        DescribeUserScramCredentialsResponse.DescribeUserScramCredentialsResult

    static func describe(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try DescribeUserScramCredentialsRequest(
            reading: &reader,
            version: request.version
        )
        guard
            request.allowsOrRefuses(.describe, as: DescribeUserScramCredentialsResponse.self)
        else { return }
        let cluster = broker.metadata.cluster
        var response = DescribeUserScramCredentialsResponse()
        if let names = body.users?.map(\.name), !names.isEmpty {
            var counts: [String: Int] = [:]
            for name in names { counts[name, default: 0] += 1 }
            response.results = names.once(by: \.self).map { name in
                if counts[name, default: 0] > 1 {
                    return refused(name, .duplicateResource, "the user is named twice")
                }
                guard let user = cluster.user(name) else {
                    return refused(name, .resourceNotFound, "there is no such user")
                }
                return described(user)
            }
        } else {
            response.results = cluster.users.map(described)
        }
        broker.longRequests.answer(request, items: response.results.count, response)
    }

    private static func refused(
        _ name: String,
        _ error: KafkaError,
        _ message: String
    ) -> Described {
        var result = Described()
        result.user = name
        result.errorCode = error.rawValue
        result.errorMessage = message
        return result
    }

    private static func described(_ user: User) -> Described {
        var result = Described()
        result.user = user.name
        result.credentialInfos = user.credentials.map { credential in
            var info = Described.CredentialInfo()
            let known = SaslMechanism.scramNumbers.first { $0.mechanism == credential.mechanism }
            info.mechanism = known?.number ?? 0
            info.iterations = Int32(clamping: credential.iterations)
            return info
        }
        return result
    }
}

// MARK: Changes

extension UserHandlers {
    /// What a request wants of each user: a change that does not fit spoils all of its user.
    private struct Changes {
        /// The users, in the order in which they are named first.
        private(set) var names: [String] = []
        private var alterations: [String: UserAlteration] = [:]
        private var failures: [String: Failure] = [:]

        /// The users that can be changed.
        var users: [UserAlteration] {
            names.compactMap { failures[$0] == nil ? alterations[$0] : nil }
        }

        mutating func add(
            _ name: String,
            _ number: Int8,
            _ change: (inout UserAlteration, SaslMechanism) throws(Failure) -> Void
        ) {
            var alteration = alterations[name] ?? UserAlteration(name: name)
            if alterations[name] == nil { names.append(name) }
            do throws(Failure) {
                let mechanism = try mechanism(number)
                let isUsed =
                    alteration.removed.contains(mechanism)
                    || alteration.set.contains { $0.mechanism == mechanism }
                guard !isUsed else {
                    throw Failure(
                        error: .duplicateResource,
                        message: "A user credential cannot be altered twice in the same request"
                    )
                }
                try change(&alteration, mechanism)
            } catch {
                if failures[name] == nil { failures[name] = error }
            }
            alterations[name] = alteration
        }

        /// Notes what became of users that could be changed.
        mutating func settle(_ users: [UserAlteration], _ failure: Failure?) {
            for user in users { failures[user.name] = failure }
        }

        /// Refuses all users, also those whose changes do not fit.
        mutating func deny(_ failure: Failure) {
            for name in names { failures[name] = failure }
        }

        func answer(_ request: KafkaRequest) {
            var response = AlterUserScramCredentialsResponse()
            response.results = names.map { name in
                var result = AlterUserScramCredentialsResponse.AlterUserScramCredentialsResult()
                result.user = name
                result.errorCode = failures[name]?.error.rawValue ?? 0
                result.errorMessage = failures[name]?.message
                return result
            }
            request.answer { response.write(to: &$0, version: request.version) }
        }
    }

    static func alter(
        _ broker: Broker,
        _ request: KafkaRequest,
        _ reader: inout KafkaReader
    ) throws(KafkaCodecError) {
        let body = try AlterUserScramCredentialsRequest(reading: &reader, version: request.version)
        var changes = Changes()
        for deletion in body.deletions {
            changes.add(deletion.name, deletion.mechanism) { (user, mechanism) throws(Failure) in
                user.exists = try exists(body.userCondition)
                user.removed.append(mechanism)
            }
        }
        for upsertion in body.upsertions {
            changes.add(upsertion.name, upsertion.mechanism) { (user, mechanism) throws(Failure) in
                user.exists = try exists(body.userCondition)
                user.set.append(try credential(upsertion, mechanism))
            }
        }
        let users = changes.users
        guard request.allows(.alter, .cluster) else {
            let denial = Failure(error: .clusterAuthorizationFailed, message: AccessDenial.message)
            changes.deny(denial)
            return changes.answer(request)
        }
        guard !users.isEmpty else { return changes.answer(request) }
        // Older controllers do not know the order.
        guard broker.metadata.featureLevel >= FeatureLevel.users else {
            let message = "users need \(FeatureLevel.requirement(of: FeatureLevel.users))"
            changes.settle(users, Failure(error: .unsupportedVersion, message: message))
            return changes.answer(request)
        }
        let silence = Failure(error: .requestTimedOut, message: "the controllers did not answer")
        changes.settle(users, silence)
        guard let controllers = broker.controllers else { return changes.answer(request) }
        let order = AlterUsersRequest(users: users)
        controllers.forward(order, items: \.users, outcomes: \.users, of: request) { result in
            if case .success(let response) = result {
                for (user, result) in zip(users, response.users) {
                    let error = KafkaError(code: result.errorCode)
                    let failure = Failure(error: error, message: result.message)
                    changes.settle([user], error == .none ? nil : failure)
                }
            }
            changes.answer(request)
        }
    }

    /// Whether the users of a request must exist; nil if it has no condition.
    private static func exists(_ condition: Int8) throws(Failure) -> Bool? {
        switch condition {
        case 0: return nil
        case 1: return false
        case 2: return true
        default: throw Failure(error: .invalidRequest, message: "unknown condition \(condition)")
        }
    }

    private static func credential(
        _ upsertion: AlterUserScramCredentialsRequest.ScramCredentialUpsertion,
        _ mechanism: SaslMechanism
    ) throws(Failure) -> ScramCredential {
        let salted = Array(upsertion.saltedPassword.readableBytesView)
        guard salted.count == mechanism.hashBytes else {
            throw Failure(
                error: .unacceptableCredential,
                message:
                    "a salted password of \(mechanism.rawValue) has \(mechanism.hashBytes) bytes"
            )
        }
        let credential = ScramCredential(
            mechanism,
            saltedPassword: salted,
            salt: Array(upsertion.salt.readableBytesView),
            iterations: Int(upsertion.iterations)
        )
        if let inconsistency = credential.inconsistency {
            throw Failure(error: .unacceptableCredential, message: inconsistency)
        }
        return credential
    }
}
