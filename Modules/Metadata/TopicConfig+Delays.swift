import Model

/// The settings of delayed messages, retries, dead letters and half messages.
extension TopicConfig {
    /// The longest time that a message may wait: a year, in milliseconds.
    public static let delayMillisecondsMax: Int64 = 366 * 86_400_000

    /// Where messages go that cannot be processed.
    public static let martletDeadLetterTopic = TopicConfig(
        "martlet.dead.letter.topic",
        .string,
        "",
        .name,
        .acts,
        "The topic that gets messages which have failed too often, with their history."
    )
    /// Whether the broker acts on the headers that delay, retry and prepare messages.
    public static let martletDelayEnable = TopicConfig(
        "martlet.delay.enable",
        .boolean,
        "false",
        .oneOf(["true", "false"]),
        .acts,
        "Whether headers such as martlet-delay, martlet-retry and martlet-prepare are obeyed."
    )
    /// Which check-back is asked about half messages.
    public static let martletHalfCheck = TopicConfig(
        "martlet.half.check",
        .string,
        "",
        .name,
        .acts,
        "Which of the check_backs in the brokers' settings is asked about half messages."
    )
    /// How often a half message is asked about.
    public static let martletHalfCheckMax = TopicConfig(
        "martlet.half.check.max",
        .int,
        "15",
        .integer(1...1_000),
        .acts,
        "After so many checks without an answer, martlet.half.outcome decides a half message."
    )
    /// The time before each check of a half message.
    public static let martletHalfCheckMs = TopicConfig(
        "martlet.half.check.ms",
        .long,
        "60000",
        .integer(100...delayMillisecondsMax),
        .acts,
        "How long a half message waits for its first check, and between two checks."
    )
    /// What becomes of a half message that nobody decides.
    public static let martletHalfOutcome = TopicConfig(
        "martlet.half.outcome",
        .string,
        HalfOutcome.deadLetter.rawValue,
        .oneOf(HalfOutcome.allCases.map(\.rawValue)),
        .acts,
        "What becomes of a half message that nobody decides: dead-letter, rollback or commit."
    )
    /// The longest pause before a retry.
    public static let martletRetryBackoffMaxMs = TopicConfig(
        "martlet.retry.backoff.max.ms",
        .long,
        "3600000",
        .integer(0...delayMillisecondsMax),
        .acts,
        "The pause before a retry doubles up to this time."
    )
    /// The pause before the first retry.
    public static let martletRetryBackoffMs = TopicConfig(
        "martlet.retry.backoff.ms",
        .long,
        "0",
        .integer(0...delayMillisecondsMax),
        .acts,
        "The pause before a message that has failed comes again; it doubles with each retry."
    )
    /// How often a message is tried again.
    public static let martletRetryMax = TopicConfig(
        "martlet.retry.max",
        .int,
        "\(TopicConfigs.usualRetryMax)",
        .integer(0...1_000),
        .acts,
        "How often a message that has failed comes again before it becomes a dead letter."
    )

    /// These keys, in order of names.
    static let ofDelays: [TopicConfig] = [
        martletDeadLetterTopic, martletDelayEnable, martletHalfCheck, martletHalfCheckMax,
        martletHalfCheckMs, martletHalfOutcome, martletRetryBackoffMaxMs, martletRetryBackoffMs,
        martletRetryMax,
    ]

    /// Whether Kafka has no such key.
    public var isMartletsOwn: Bool { name.hasPrefix("martlet.") }
}

/// What becomes of a half message.
public enum HalfOutcome: String, CaseIterable, Sendable {
    /// It goes to the dead letter topic.
    case deadLetter = "dead-letter"
    /// It is dropped.
    case rollback
    /// Consumers get it.
    case commit
}

/// How long a message that has failed waits until it comes again.
public struct RetryBackoff: Equatable, Sendable {
    private var first: Int64
    private var last: Int64

    /// A pause that begins with `first` milliseconds and doubles up to `last`.
    ///
    /// It is never shorter than `first`.
    public init(first: Int64 = 0, last: Int64 = 0) {
        self.first = min(max(first, 0), TopicConfig.delayMillisecondsMax)
        self.last = max(self.first, last)
    }

    /// The pause in milliseconds after a delivery has failed; the first delivery is number 1.
    public func milliseconds(afterDelivery number: Int) -> Int64 {
        let doublings = min(max(number, 1) - 1, 62)
        return first > last >> doublings ? last : first << doublings
    }
}

extension TopicConfigs {
    /// How often a message is tried again where the topic does not say it.
    public static let usualRetryMax = 4

    /// Whether the broker acts on the headers that delay, retry and prepare messages.
    public var hasDelays: Bool { value(.martletDelayEnable) == "true" }
    /// How often a message comes again after its first delivery; nil if the topic does not say it.
    public var retryMax: Int? { self[TopicConfig.martletRetryMax.name].flatMap { Int($0) } }
    /// The pauses before retries.
    public var retryBackoff: RetryBackoff {
        RetryBackoff(
            first: integer(.martletRetryBackoffMs),
            last: integer(.martletRetryBackoffMaxMs)
        )
    }
    /// The topic that gets dead letters; nil if there is none.
    public var deadLetterTopic: String? { name(.martletDeadLetterTopic) }
    /// The check-back for half messages, by its name in the brokers' settings; nil if none.
    public var halfCheck: String? { name(.martletHalfCheck) }
    /// The time before each check of a half message; milliseconds.
    public var halfCheckMs: Int64 { integer(.martletHalfCheckMs) }
    /// How often a half message is asked about.
    public var halfCheckMax: Int { Int(integer(.martletHalfCheckMax)) }
    /// What becomes of a half message that nobody decides.
    public var halfOutcome: HalfOutcome {
        HalfOutcome(rawValue: value(.martletHalfOutcome)) ?? .deadLetter
    }

    private func name(_ config: TopicConfig) -> String? {
        let name = value(config)
        return name.isEmpty ? nil : name
    }
}
