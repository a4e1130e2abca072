public import Model

extension ClientSettings {
    /// `tls`: how connections to a cluster are encrypted; paths as they stand in the file.
    public struct Encryption: Equatable, Sendable {
        /// `ca`: whose certificates brokers may have, in PEM form; nil for those that the system
        /// trusts.
        public var authorities: String?
        /// `certificate`: what this client shows, in PEM form; nil for none.
        public var certificate: String?
        /// `key`: the certificate's private key, in PEM form.
        public var key: String?
        /// `server_name`: the name that a broker's certificate must have; nil for the one in its
        /// address.
        public var serverName: String?
    }

    /// Who logs in, and how; paths as they stand in the file.
    public struct Login: Equatable, Sendable {
        /// What shows that it is the user.
        public enum Secret: Equatable, Sendable {
            /// `password`.
            case password(String)
            /// `password_file`: its first line is the password.
            case passwordFile(String)
            /// `token_file`: it holds a token for `OAUTHBEARER`.
            case tokenFile(String)
        }

        /// `user`; nil if a token says who it is.
        public var user: String?
        /// Nil if the password comes from elsewhere.
        public var secret: Secret?
        /// `mechanism`; default `SCRAM-SHA-512`, and `OAUTHBEARER` with a token.
        public var mechanism: SaslMechanism
    }
}

extension SettingsReader {
    /// `tls: true`, or a group of keys that says more; nil for `false`, which is the default.
    func encryption() -> ClientSettings.Encryption? {
        refuseWithoutValue("tls")
        guard let group = optionalGroup("tls") else { return nil }
        group.refuseWithoutValue("ca")
        let encryption = ClientSettings.Encryption(
            authorities: group.optionalText("ca"),
            certificate: group.optionalText("certificate"),
            key: group.optionalText("key"),
            serverName: group.optionalText("server_name")
        )
        if (encryption.certificate == nil) != (encryption.key == nil) {
            let (absent, what) =
                encryption.key == nil
                ? ("key", "the certificate's private key")
                : ("certificate", "what belongs to the key")
            group.missing(absent, what)
        }
        return encryption
    }

    /// Who logs in; nil for nobody.
    func login() -> ClientSettings.Login? {
        let user = optionalText("user")
        let secrets: [(key: String, secret: ClientSettings.Login.Secret?)] = [
            ("password", optionalText("password").map { .password($0) }),
            ("password_file", optionalText("password_file").map { .passwordFile($0) }),
            ("token_file", optionalText("token_file").map { .tokenFile($0) }),
        ]
        let given = secrets.filter { $0.secret != nil }
        let hasToken = given.contains { $0.key == "token_file" }
        let mechanism = choice(
            "mechanism",
            default: hasToken ? SaslMechanism.oauthBearer : .scramSHA512
        )
        if given.count > 1 {
            problems.add(line(given[1].key), "only one of password, password_file and token_file")
        }
        guard user != nil || !given.isEmpty || line("mechanism") != nil else { return nil }
        if (mechanism == .oauthBearer) != hasToken {
            problems.add(
                line("mechanism") ?? line("user"),
                hasToken
                    ? "token_file is for OAUTHBEARER, not \(mechanism.rawValue)"
                    : "OAUTHBEARER needs token_file"
            )
        }
        if user == nil, !hasToken { missing("user", "who logs in") }
        return ClientSettings.Login(user: user, secret: given.first?.secret, mechanism: mechanism)
    }
}
