public import Model

/// Who may do what at a broker.
public struct AccessSettings: Equatable, Sendable {
    /// `authorization`: clients need rights for all that they do; default false.
    public var isEnforced: Bool
    /// `super_users`: who may do everything, `User:NAME` each; at most 1,000, default none.
    public var superUsers: [Principal]
}

extension SettingsReader {
    func accessSettings() -> AccessSettings {
        refuseWithoutValue("authorization")
        return AccessSettings(
            isEnforced: flag("authorization", default: false),
            superUsers: list("super_users", countMax: 1_000).compactMap { text, line in
                let principal = Principal(text: text)
                if principal == nil {
                    problems.add(line, "super_users holds \"\(text)\", not User:NAME")
                }
                return principal
            }
        )
    }
}
