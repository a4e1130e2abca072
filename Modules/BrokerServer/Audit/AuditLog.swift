public import Logging
import Metadata
public import Model
import Systemd

/// Says in the journal which clients were refused, and who has changed something at a broker.
///
/// No log level hides these lines, and other lines do not take their place. A client that is
/// refused again and again is logged a few times a minute, and then counted; the log pipeline does
/// both.
///
/// - Thread: any.
public struct AuditLog: Sendable {
    let logger: Logger

    /// Writes through a daemon's logger.
    public init(_ logger: Logger) {
        var audit = logger
        audit.logLevel = min(logger.logLevel, .info)
        self.logger = audit
    }

    /// A client could not log in.
    ///
    /// - Parameters:
    ///   - principal: whom it claimed to be; nil if it did not get so far.
    ///   - mechanism: how it wanted to log in, such as `SCRAM-SHA-512`.
    ///   - address: its IP address, without a port.
    ///   - reason: what was wrong, without any secret.
    ///   - exists: whether there is such a user.
    public func loginRefused(
        principal: Principal?,
        mechanism: String,
        address: String,
        reason: String,
        exists: Bool = false
    ) {
        let name = principal.map(\.description) ?? "a client"
        var fields: Logger.Metadata = [
            "message-id": "\(MessageID.loginRefused)", "MARTLET_ADDRESS": "\(address)",
            "MARTLET_OPERATION": "Login", "MARTLET_MECHANISM": "\(mechanism)",
            "MARTLET_REASON": "\(reason)",
        ]
        if let principal { fields["MARTLET_PRINCIPAL"] = "\(principal)" }
        if exists { fields[AuditEvent.existsField] = "1" }
        logger.notice(
            "Refused the login of \(name) at \(address) with \(mechanism): \(reason)",
            metadata: fields
        )
    }

    /// A client wanted something that it may not do.
    ///
    /// - Parameters:
    ///   - rule: the access rule that denies it; nil if there is none that allows it.
    ///   - exists: whether the resource is known to exist.
    public func denied(
        principal: Principal,
        address: String,
        operation: AccessOperation,
        resource: AccessResource,
        rule: AccessRule?,
        exists: Bool = false
    ) {
        let reason = rule.map { "the rule is: \($0)" } ?? "no rule allows it"
        var fields: Logger.Metadata = [
            "message-id": "\(MessageID.accessDenied)", "MARTLET_PRINCIPAL": "\(principal)",
            "MARTLET_ADDRESS": "\(address)", "MARTLET_OPERATION": "\(operation)",
            "MARTLET_RESOURCE": "\(resource)",
            "MARTLET_RULE": "\(rule.map(\.description) ?? "none")",
        ]
        if exists { fields[AuditEvent.existsField] = "1" }
        logger.notice(
            "\(principal) at \(address) may not \(operation) on \(resource): \(reason)",
            metadata: fields
        )
    }
}

extension AuditLog {
    /// A client was not let in where a certificate has to say who it is.
    func certificateRefused(address: String, reason: String) {
        loginRefused(principal: nil, mechanism: "certificate", address: address, reason: reason)
    }

    /// Tells of a denial as requests report it.
    func denied(_ denial: AccessDenial) {
        denied(
            principal: denial.principal,
            address: denial.peer,
            operation: denial.operation,
            resource: denial.resource,
            rule: denial.rule,
            exists: denial.exists
        )
    }
}

extension Broker {
    /// Says why a client's connection is closed: a login that has failed belongs to the audit.
    func tellClosed(_ peer: String, _ reason: KafkaCloseReason) {
        if case .unknownCertificate = reason {
            return audit.certificateRefused(address: peer, reason: "\(reason)")
        }
        guard case .loginFailed(let login) = reason else {
            return watch.closed(peer, reason, logger)
        }
        audit.loginRefused(
            principal: login.user.map { Principal($0) },
            mechanism: login.mechanism.rawValue,
            address: peer,
            reason: login.reason,
            exists: login.user.flatMap { metadata.cluster.user($0) } != nil
        )
    }
}
