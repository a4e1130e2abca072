import Model
import Security
import Testing

/// Who may do what, as Kafka's StandardAuthorizer decides it.
@Suite struct AccessRightsTests {
    private static let alice = AccessClient(Principal("alice"), host: IPAddressBits("10.0.0.1"))

    /// A question, the rules, and the answer.
    struct Case: CustomTestStringConvertible {
        let name: String
        let rules: [AccessRule]
        var operation = AccessOperation.read
        var resource = AccessResource.topic("orders")
        let isAllowed: Bool

        var testDescription: String { name }
    }

    private static func allow(
        _ operation: AccessOperation,
        _ name: String = "orders",
        _ pattern: AccessRule.Pattern = .literal,
        to principal: String = "User:alice",
        host: String = "*"
    ) -> AccessRule {
        AccessRule(.allow, principal, operation, .topic(name), pattern: pattern, host: host)
    }

    private static func deny(
        _ operation: AccessOperation,
        _ name: String = "orders",
        _ pattern: AccessRule.Pattern = .literal,
        to principal: String = "User:alice",
        host: String = "*"
    ) -> AccessRule {
        AccessRule(.deny, principal, operation, .topic(name), pattern: pattern, host: host)
    }

    static let cases: [Case] = [
        Case(name: "no rule", rules: [], isAllowed: false),
        Case(name: "allowed", rules: [allow(.read)], isAllowed: true),
        Case(name: "another operation", rules: [allow(.write)], isAllowed: false),
        Case(name: "another topic", rules: [allow(.read, "order")], isAllowed: false),
        Case(name: "another user", rules: [allow(.read, to: "User:bob")], isAllowed: false),
        Case(name: "everybody", rules: [allow(.read, to: "User:*")], isAllowed: true),
        Case(name: "all topics", rules: [allow(.read, "*")], isAllowed: true),
        Case(name: "all operations", rules: [allow(.all)], isAllowed: true),
        Case(name: "a prefix", rules: [allow(.read, "ord", .prefixed)], isAllowed: true),
        Case(
            name: "the whole as prefix",
            rules: [allow(.read, "orders", .prefixed)],
            isAllowed: true
        ),
        Case(
            name: "a longer prefix",
            rules: [allow(.read, "orders-", .prefixed)],
            isAllowed: false
        ),
        Case(name: "a star is no prefix", rules: [allow(.read, "*", .prefixed)], isAllowed: false),
        Case(name: "its address", rules: [allow(.read, host: "10.0.0.1")], isAllowed: true),
        Case(name: "another address", rules: [allow(.read, host: "10.0.0.2")], isAllowed: false),
        Case(name: "deny wins", rules: [allow(.all, "*"), deny(.read)], isAllowed: false),
        Case(name: "deny all", rules: [allow(.read), deny(.all, "*")], isAllowed: false),
        Case(
            name: "a wider denial wins",
            rules: [allow(.read), deny(.read, "o", .prefixed, to: "User:*")],
            isAllowed: false
        ),
        Case(
            name: "a denial for another address",
            rules: [allow(.read), deny(.read, host: "10.0.0.2")],
            isAllowed: true
        ),
        Case(
            name: "a denial of something else",
            rules: [allow(.all), deny(.write)],
            isAllowed: true
        ),
        Case(
            name: "another kind of the same name",
            rules: [AccessRule(.allow, "User:alice", .read, .group("orders"))],
            isAllowed: false
        ),
    ]

    @Test(arguments: cases) func `rules decide as in Kafka`(_ one: Case) {
        let rights = AccessRights(one.rules)
        let decision = rights.decision(on: one.operation, one.resource, by: Self.alice)
        #expect(decision.isAllowed == one.isAllowed)
        let operations = rights.operations(of: Self.alice, on: one.resource)
        #expect(operations.contains(one.operation) == one.isAllowed)
        #expect(decision.rule.map { one.rules.contains($0) } ?? true)
    }

    @Test func `who may use a thing may see it, and who may not use it may see it, too`() {
        func sees(_ rules: AccessRule..., operation: AccessOperation = .describe) -> Bool {
            AccessRights(rules).operations(of: Self.alice, on: .topic("orders")).contains(operation)
        }
        for operation in [AccessOperation.read, .write, .delete, .alter, .describe] {
            #expect(sees(Self.allow(operation)), "\(operation)")
        }
        for operation in [AccessOperation.create, .alterConfigs, .describeConfigs] {
            #expect(!sees(Self.allow(operation)), "\(operation)")
        }
        #expect(sees(Self.allow(.alterConfigs), operation: .describeConfigs))
        #expect(!sees(Self.allow(.alter), operation: .describeConfigs))
        #expect(sees(Self.allow(.write), Self.deny(.read)))
        #expect(!sees(Self.allow(.write), Self.deny(.describe)))
    }

    @Test func `super users may do everything, and nobody else by that name's beginning`() {
        let rights = AccessRights([Self.deny(.all, "*")], superUsers: [Principal("alice")])
        #expect(rights.decision(on: .alter, .cluster, by: Self.alice) == .superUser)
        #expect(rights.operations(of: Self.alice, on: .topic("t")) == .everything)
        #expect(rights.allowsSomewhere(.write, .topic, to: Self.alice))
        let other = AccessClient(Principal("alic"), host: nil)
        #expect(rights.decision(on: .alter, .cluster, by: other) == .noRule)
    }

    @Test func `writing somewhere is enough, unless all of it is denied`() {
        func writes(_ rules: AccessRule...) -> Bool {
            AccessRights(rules).allowsSomewhere(.write, .topic, to: Self.alice)
        }
        #expect(!writes() && !writes(Self.allow(.read)))
        #expect(writes(Self.allow(.write)) && writes(Self.allow(.all, "o", .prefixed)))
        #expect(!writes(Self.allow(.write), Self.deny(.write)))
        #expect(!writes(Self.allow(.write), Self.deny(.write, "*")))
        #expect(!writes(Self.allow(.write, "ord", .prefixed), Self.deny(.write, "o", .prefixed)))
        #expect(writes(Self.allow(.write, "o", .prefixed), Self.deny(.write, "ord", .prefixed)))
        #expect(writes(Self.allow(.write, "ord", .prefixed), Self.deny(.write, "ord")))
        #expect(writes(Self.allow(.write, "*"), Self.deny(.write, "orders")))
        #expect(!writes(AccessRule(.allow, "User:alice", .write, .transactionalID("x"))))
    }

    @Test func `one letter that can be written in two ways is one letter`() {
        let rule = AccessRule(.deny, "User:*", .read, .group("caf\u{e9}"), pattern: .prefixed)
        let all = AccessRule(.allow, "User:*", .read, .group("*"))
        let rights = AccessRights([rule, all])
        for name in ["caf\u{e9}-1", "cafe\u{301}-1"] {
            #expect(rights.decision(on: .read, .group(name), by: Self.alice) == .rule(rule))
        }
        #expect(rights.decision(on: .read, .group("cafe-1"), by: Self.alice).isAllowed)
    }

    @Test func `rules that make no sense are refused by name`() {
        let long = String(repeating: "x", count: 256)
        #expect(Self.allow(.read).refusal == nil && Self.allow(.read, host: "::1").refusal == nil)
        #expect(AccessRule(.allow, "User:a", .alter, .cluster).refusal == nil)
        for rule in [
            Self.allow(.read, ""), Self.allow(.read, long), Self.allow(.read, "a\nb"),
            Self.allow(.read, to: "alice"), Self.allow(.read, to: "Group:a"),
            Self.allow(.read, host: "b1.example"), Self.allow(.read, host: "10.0.0.0/8"),
            AccessRule(.allow, "User:a", .alter, AccessResource(.cluster, "mine")),
        ] {
            #expect(rule.refusal != nil, "\(rule)")
        }
    }

    @Test func `a new rule has no zone, and an old one denies without that interface, too`() {
        #expect(Self.deny(.read, host: "fe80::1%lo").refusal != nil)
        let rights = AccessRights([Self.allow(.read), Self.deny(.read, host: "fe80::1%absent0")])
        func mayRead(from host: String) -> Bool {
            let client = AccessClient(Principal("alice"), host: IPAddressBits(host))
            return rights.decision(on: .read, .topic("orders"), by: client).isAllowed
        }
        #expect(!mayRead(from: "fe80::1") && mayRead(from: "fe80::2"))
    }

    @Test func `a name that Swift takes for the same is another user's`() {
        let kelvin = "\u{212A}ate"
        #expect(kelvin == "Kate" && Principal(kelvin) != Principal("Kate"))
        let rights = AccessRights(
            [Self.allow(.read, to: "User:Kate")],
            superUsers: [Principal("\u{212A}im")]
        )
        func mayRead(_ name: String) -> Bool {
            let client = AccessClient(Principal(name), host: nil)
            return rights.decision(on: .read, .topic("orders"), by: client).isAllowed
        }
        #expect(mayRead("Kate") && !mayRead(kelvin))
        #expect(mayRead("\u{212A}im") && !mayRead("Kim"))
    }
}
