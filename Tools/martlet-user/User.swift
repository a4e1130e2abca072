import ArgumentParser
import KafkaClient
import Model
public import ToolSupport

/// `martlet user`, as an executable runs it.
public let userVerb = Verb("user") { await User.start() }

struct User: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "martlet user",
        abstract: "Shows and changes users and their passwords.",
        subcommands: [
            Create.self, Passwd.self, Delete.self, List.self, Config.self,
        ]
    )

    func perform() async throws { throw CleanExit.helpRequest(Self.self) }
}

/// What both commands that take a password say of it.
private let passwordSource = """
    The password is asked for twice. Where standard input is no terminal, its first line is the \
    password: martlet user create app < secret. The cluster gets only what it needs to check it.
    """

/// The mechanisms for which a cluster keeps passwords.
enum ScramArgument: String, ExpressibleByArgument, CaseIterable {
    case sha256 = "SCRAM-SHA-256"
    case sha512 = "SCRAM-SHA-512"

    var mechanism: SaslMechanism { self == .sha256 ? .scramSHA256 : .scramSHA512 }
}

/// What a password can be checked with, and how costly that is.
struct PasswordOptions: ParsableArguments {
    @Option(help: "Only for this way to log in; may be repeated. Both if not given.")
    var mechanism: [ScramArgument] = []

    @Option(help: "How many rounds of hashing a guess costs: 4096 to 16384.")
    var iterations = 8_192

    func validate() throws {
        guard (4_096...16_384).contains(iterations) else {
            throw ValidationError("--iterations must be 4096 to 16384")
        }
    }

    /// The ways to log in for which the password is set.
    var mechanisms: [SaslMechanism] {
        (mechanism.isEmpty ? ScramArgument.allCases : mechanism).map(\.mechanism)
    }

    /// Gives a user a new password, which a person or a pipe tells.
    ///
    /// - Returns: the ways to log in that the user had before.
    func set(
        ofUser name: String,
        if condition: UserCondition,
        _ client: ClusterClient
    ) async throws -> [SaslMechanism] {
        let refusal = condition == .isNew ? existing(name) : missing(name)
        func check() async throws -> [SaslMechanism] {
            try await client.requireCurrentMetadata()
            let found = try await client.users().first { $0.name == name }
            guard (found == nil) == (condition == .isNew) else { throw refusal }
            return found?.credentials.map(\.mechanism) ?? []
        }
        // So that nobody types a password for nothing.
        _ = try await check()
        let password = try NewPassword.read(for: name)
        // Older daemons skip the condition, and the question may have been open for hours.
        let before = try await check()
        do throws(KafkaClientError) {
            try await client.setPassword(
                password,
                ofUser: name,
                if: condition,
                mechanisms: mechanisms,
                iterations: iterations
            )
        } catch {
            switch error {
            case .refused(.duplicateResource, _), .refused(.resourceNotFound, _): throw refusal
            default: throw error
            }
        }
        return before
    }
}

struct Create: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "create",
        abstract: "Makes a user who logs in with a password.",
        usage: "martlet user create <user> [<option> ...]",
        discussion: passwordSource + """
             What the user may do, `martlet acl allow` says.
            """
    )

    @Argument(help: "The user's name.")
    var user: String

    @OptionGroup var password: PasswordOptions

    @OptionGroup var cluster: ClusterOptions

    func validate() throws {
        try checked(user)
        // Only here: a user who has such a name can still be changed and deleted.
        guard !user.lowercased().hasPrefix("user:") else {
            throw ValidationError("'\(user)': leave out '\(user.prefix(5))', it is part of no name")
        }
    }

    func perform() async throws {
        try await cluster.withClient("martlet-user") { client in
            _ = try await password.set(ofUser: user, if: .isNew, client)
            print("created user '\(user)'")
        }
    }
}

struct Passwd: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "passwd",
        abstract: "Changes a user's password.",
        usage: "martlet user passwd <user> [<option> ...]",
        discussion: passwordSource
    )

    @Argument(help: "The user's name.")
    var user: String

    @OptionGroup var password: PasswordOptions

    @OptionGroup var cluster: ClusterOptions

    func validate() throws { try checked(user) }

    func perform() async throws {
        try await cluster.withClient("martlet-user") { client in
            let before = try await password.set(ofUser: user, if: .exists, client)
            print("user '\(user)' has a new password")
            for old in before where !password.mechanisms.contains(old) {
                Terminal.say("martlet user: the old password still works with \(old.rawValue)")
                Terminal.say("  To change it there too, leave out --mechanism.")
            }
        }
    }
}

struct Delete: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete",
        abstract: "Takes users away; their connections end.",
        usage: "martlet user delete <user> ... [<option> ...]",
        discussion: """
            Rules that name a user stay, and would hold for a new one of the same name: see \
            martlet acl remove.
            """
    )

    @Argument(help: "The users' names.")
    var users: [String]

    @OptionGroup var cluster: ClusterOptions

    func validate() throws { for user in users { try checked(user) } }

    func perform() async throws {
        try await cluster.withClient("martlet-user") { client in
            // Only the passwords that the broker knows are deleted: a newer one would stay.
            try await client.requireCurrentMetadata()
            let outcomes = try await client.delete(users: try await known(users, client))
            for outcome in outcomes where outcome.error == nil {
                print("deleted user '\(outcome.name)'")
                await tellOfRules(of: outcome.name, client)
            }
            guard let failed = outcomes.first(where: { $0.error != nil }) else { return }
            Terminal.say("martlet user: cannot delete '\(failed.name)'")
            if let error = failed.error { throw error }
        }
    }

    /// Says how many rules still name a user; nothing if the rules may not be read.
    private func tellOfRules(of user: String, _ client: ClusterClient) async {
        let filter = AccessRuleFilter(principal: "User:\(user)")
        guard let count = try? await client.accessRules(filter).count, count > 0 else { return }
        let rules =
            count == 1 ? "1 rule of '\(user)' remains" : "\(count) rules of '\(user)' remain"
        Terminal.say("martlet user: \(rules), and would hold for a new user of that name")
        Terminal.say("  To remove all: martlet acl remove --all \(ShellWord.last(user))")
    }
}

struct List: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "list",
        abstract: "Prints the names of the users with a password, one a line.",
        usage: "martlet user list [<option> ...]",
        discussion: "Who logs in by a certificate or a token needs no password and is not listed."
    )

    @Flag(name: .shortAndLong, help: "Also print how each can log in.")
    var long = false

    @OptionGroup var output: OutputOptions

    @OptionGroup var cluster: ClusterOptions

    func perform() async throws {
        let users = try await cluster.withLedClient("martlet-user") { try await $0.users() }
        if output.isJSON(cluster) {
            return try Terminal.put(json: users.map(UserJSON.init))
        }
        guard long else {
            for user in users { print(printable(user.name)) }
            return
        }
        var table = TextTable(["user", "mechanisms", "iterations"])
        for user in users {
            table.add([
                user.name,
                user.credentials.map(\.mechanism.rawValue).joined(separator: ", "),
                user.credentials.map { "\($0.iterations)" }.joined(separator: ", "),
            ])
        }
        print(table.text, terminator: "")
    }
}

struct Config: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "config",
        abstract: "Prints what a Kafka client has to be told to log in as a user.",
        usage: "martlet user config <user> [--for <client>] [<option> ...]",
        discussion: """
            Brokers and certificates are those of the context. The password is left for you to \
            fill in. For kcat: martlet user config app > app.conf, and kcat -F app.conf -L.

            If the context has no password, its listener may take none. For the port for \
            certificates that `martlet cert install` chooses (9094), that for passwords is printed \
            (9093); for any other, PORT is left for you to fill in.
            """
    )

    @Argument(help: "The user's name.")
    var user: String

    @Option(
        name: .customLong("for"),
        help: """
            The client: librdkafka is for kcat, confluent-kafka and most others, java for Kafka's \
            own, and python for kafka-python.
            """
    )
    var client = KafkaClientKind.librdkafka

    @Option(help: "How the user logs in.")
    var mechanism = ScramArgument.sha512

    @OptionGroup var cluster: ClusterOptions

    func validate() throws { try checked(user) }

    func perform() async throws {
        let place = try cluster.securePlace()
        print(place.settings(of: user, mechanism: mechanism.mechanism, for: client))
        if let note = place.note { Terminal.say("martlet user config: \(note)") }
    }
}

/// What `--json` prints of a user; the names of the fields are an interface.
private struct UserJSON: Encodable {
    struct Mechanism: Encodable {
        var name: String
        var iterations: Int
    }

    var name: String
    var mechanisms: [Mechanism]

    init(_ user: UserDescription) {
        name = user.name
        mechanisms = user.credentials.map {
            Mechanism(name: $0.mechanism.rawValue, iterations: $0.iterations)
        }
    }
}

/// Refuses what no user is called.
private func checked(_ name: String) throws {
    guard !name.isEmpty, name.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F }) else {
        throw ValidationError("a user's name has at least one character, and no control characters")
    }
    guard !name.hasPrefix("User:") else {
        throw ValidationError("'\(name)': leave out 'User:', it is part of no name")
    }
}

/// The users of these names.
///
/// - Throws: ``ToolFailure`` if one does not exist.
private func known(_ names: [String], _ client: ClusterClient) async throws -> [UserDescription] {
    let users = try await client.users()
    return try names.map { name in
        guard let user = users.first(where: { $0.name == name }) else { throw missing(name) }
        return user
    }
}

private func missing(_ user: String) -> ToolFailure {
    ToolFailure(
        .refused,
        "there is no user '\(user)'; nothing was changed",
        advice: "`martlet user list` shows who there is."
    )
}

private func existing(_ user: String) -> ToolFailure {
    ToolFailure(
        .refused,
        "there is a user '\(user)' already",
        advice: "`martlet user passwd \(ShellWord.last(user))` changes the password."
    )
}
