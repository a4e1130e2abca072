import Model

/// `oauth`: which tokens clients can log in with, where a listener has `OAUTHBEARER`.
public struct OAuthSettings: Equatable, Sendable {
    /// `oauth.issuer`: who must have issued them (`iss`); default none, and needed for tokens.
    public var issuer: String
    /// `oauth.audience`: for whom they must be (`aud`); default none, and needed for tokens.
    public var audience: String
    /// `oauth.jwks`: the file with the issuer's public keys; default /etc/martlet/oauth.jwks.
    public var keys: String
    /// `oauth.principal_claim`: what names the user; default sub.
    public var principalClaim: String
}

extension SettingsReader {
    func oauthSettings() -> OAuthSettings {
        let group = group("oauth")
        return OAuthSettings(
            issuer: group.text("issuer", default: ""),
            audience: group.text("audience", default: ""),
            keys: group.text("jwks", default: "/etc/martlet/oauth.jwks"),
            principalClaim: group.text("principal_claim", default: "sub")
        )
    }

    /// Adds a problem if clients could log in with tokens of anybody, for anybody.
    func check(_ oauth: OAuthSettings, for listeners: [ClientListenerSettings]) {
        guard let listener = listeners.first(where: { $0.sasl.contains(.oauthBearer) }),
            oauth.issuer.isEmpty || oauth.audience.isEmpty
        else { return }
        problems.add(
            line("client_listeners"),
            "\(listener.key).sasl holds OAUTHBEARER, which needs oauth.issuer and oauth.audience"
        )
    }

    /// How long a login counts; 0 for ever.
    func loginLifetime() -> Duration {
        refuseWithoutValue("login_lifetime_minutes")
        return .seconds(60 * integer("login_lifetime_minutes", default: 0, in: 0...525_600))
    }
}
