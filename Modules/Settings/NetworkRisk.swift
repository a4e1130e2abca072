/// A port that other machines can reach without TLS, or without saying who they are.
///
/// A daemon starts with it and warns, since older installations have such ports. `--check-config`
/// refuses it, unless the settings say that it is wanted.
public struct NetworkRisk: Equatable, Sendable {
    /// What is dangerous, and what helps.
    public let text: String
    /// The key that accepts it.
    let key: String
    /// Whether that key is true.
    let isAccepted: Bool

    /// Why `--check-config` refuses the settings; nil if they accept the risk.
    public var refusal: String? { isAccepted ? nil : "\(text). To accept that, set \(key): true" }
}
