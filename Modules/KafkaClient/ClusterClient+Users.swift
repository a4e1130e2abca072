import Cryptography
import KafkaProtocol
public import Model
import NIOCore
import Security

/// A user who logs in with a password, and what the cluster keeps to check it.
public struct UserDescription: Equatable, Sendable {
    /// A mechanism, and how many rounds of hashing a check takes.
    public struct Credential: Equatable, Sendable {
        /// One of the two of SCRAM.
        public let mechanism: SaslMechanism
        /// More of them make it harder to guess the password.
        public let iterations: Int
    }

    /// The name.
    public let name: String
    /// One for each mechanism, in their order.
    public let credentials: [Credential]
}

/// Which user may get a password; the numbers are those of `userCondition` in the request.
public enum UserCondition: Int8, Sendable {
    /// One who does not exist yet; else the error is `duplicateResource`.
    case isNew = 1
    /// One who exists; else the error is `resourceNotFound`.
    case exists = 2
}

// Users and their passwords.
extension ClusterClient {
    /// The users who have a password, by name.
    public func users() async throws(KafkaClientError) -> [UserDescription] {
        var request = DescribeUserScramCredentialsRequest()
        request.users = nil
        let response: DescribeUserScramCredentialsResponse = try await askBroker(
            .describeUserScramCredentials,
            request
        ) { ($0.errorCode, $0.errorMessage) }
        return response.results.map { result in
            let credentials = SaslMechanism.scramNumbers.compactMap { known in
                result.credentialInfos.first { $0.mechanism == known.number }.map {
                    UserDescription.Credential(
                        mechanism: known.mechanism,
                        iterations: Int($0.iterations)
                    )
                }
            }
            return UserDescription(name: result.user, credentials: credentials)
        }.sorted { $0.name < $1.name }
    }

    /// Gives a user a password, or makes a user with it.
    ///
    /// The cluster never sees the password, only what it has to know to check it.
    ///
    /// - Parameters:
    ///   - condition: the controller leader checks it together with the change. Brokers and
    ///     controllers up to release 0.10.50 skip it, and set the password in any case.
    ///   - mechanisms: for which of the two SCRAM mechanisms.
    ///   - iterations: how many rounds of hashing; 4,096 to 16,384.
    public func setPassword(
        _ password: String,
        ofUser name: String,
        if condition: UserCondition,
        mechanisms: [SaslMechanism] = [.scramSHA256, .scramSHA512],
        iterations: Int = 8_192
    ) async throws(KafkaClientError) {
        var request = AlterUserScramCredentialsRequest()
        request.userCondition = condition.rawValue
        // Every try has the same salts: by them the controller knows what an earlier try has made.
        for (mechanism, number) in SaslMechanism.scramNumbers where mechanisms.contains(mechanism) {
            let salt = [UInt8](randomCount: 24)
            let salted = ScramCredential.saltedPassword(
                password,
                mechanism,
                salt: salt,
                iterations: iterations
            )
            var change = AlterUserScramCredentialsRequest.ScramCredentialUpsertion()
            change.name = name
            change.mechanism = number
            change.iterations = Int32(clamping: iterations)
            change.salt = ByteBuffer(bytes: salt)
            change.saltedPassword = ByteBuffer(bytes: salted)
            request.upsertions.append(change)
        }
        for result in try await alterUsers(request).response.results {
            if let error = KafkaClientError(code: result.errorCode, message: result.errorMessage) {
                throw error
            }
        }
    }

    /// Takes the passwords of users away; a user without any password is deleted.
    public func delete(
        users: [UserDescription]
    ) async throws(KafkaClientError) -> [(name: String, error: KafkaClientError?)] {
        var request = AlterUserScramCredentialsRequest()
        for user in users {
            for (mechanism, number) in SaslMechanism.scramNumbers
            where user.credentials.contains(where: { $0.mechanism == mechanism }) {
                var change = AlterUserScramCredentialsRequest.ScramCredentialDeletion()
                change.name = user.name
                change.mechanism = number
                request.deletions.append(change)
            }
        }
        let answer = try await alterUsers(request)
        // The caller has just seen what it deletes, so an earlier try has done that.
        let gone: Int16 = answer.isRepeated ? KafkaError.resourceNotFound.rawValue : 0
        return answer.response.results.map {
            let code: Int16 = $0.errorCode == gone ? 0 : $0.errorCode
            return ($0.user, KafkaClientError(code: code, message: $0.errorMessage))
        }
    }

    private func alterUsers(
        _ request: AlterUserScramCredentialsRequest
    ) async throws(KafkaClientError) -> ControllerAnswer<AlterUserScramCredentialsResponse> {
        try await askController(.alterUserScramCredentials, request) {
            (response: AlterUserScramCredentialsResponse) in response.results.map(\.errorCode)
        }
    }
}
