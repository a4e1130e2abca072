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

    /// Gives a user a password, and makes the user if there is none of that name.
    ///
    /// The cluster never sees the password, only what it has to know to check it.
    ///
    /// - Parameters:
    ///   - mechanisms: for which of the two SCRAM mechanisms.
    ///   - iterations: how many rounds of hashing; 4,096 to 16,384.
    public func setPassword(
        _ password: String,
        ofUser name: String,
        mechanisms: [SaslMechanism] = [.scramSHA256, .scramSHA512],
        iterations: Int = 8_192
    ) async throws(KafkaClientError) {
        var request = AlterUserScramCredentialsRequest()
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
        if let error = try await alterUsers(request).first?.error { throw error }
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
        return try await alterUsers(request)
    }

    private func alterUsers(
        _ request: AlterUserScramCredentialsRequest
    ) async throws(KafkaClientError) -> [(name: String, error: KafkaClientError?)] {
        let answer: ControllerAnswer<AlterUserScramCredentialsResponse> = try await askController(
            .alterUserScramCredentials,
            request
        ) { $0.results.map(\.errorCode) }
        // The caller has just seen what it deletes, so an earlier try has done that.
        let gone: Int16 = answer.isRepeated ? KafkaError.resourceNotFound.rawValue : 0
        return answer.response.results.map {
            let code: Int16 = $0.errorCode == gone ? 0 : $0.errorCode
            return ($0.user, KafkaClientError(code: code, message: $0.errorMessage))
        }
    }
}
