public import KafkaClient
import Model
import NIOCore

/// Waits while the quota `controller_mutation_rate` is used up, for a client's timeout at most.
///
/// The time begins anew when a change has got through.
public struct QuotaWait: Sendable {
    private let patience: TimeAmount
    private let tool: String
    /// When the present wait is in vain; nil while there is none.
    private var end: NIODeadline?
    private var isTold = false

    /// Makes one for the changes that go through a client.
    ///
    /// - Parameter tool: begins the line that tells of the first wait, as in `martlet topic`.
    public init(of client: ClusterClient, tool: String) {
        patience = client.options.deadline
        self.tool = tool
    }

    /// Whether the quota is why a change was refused; nothing was changed then.
    public static func isNeeded(after error: KafkaClientError?) -> Bool {
        if case .refused(.throttlingQuotaExceeded, _)? = error { return true }
        return false
    }

    /// Notes that a change has got through.
    public mutating func restart() { end = nil }

    /// Pauses if the quota has refused a change; false if that is not to be tried again.
    public mutating func pause(after error: KafkaClientError?) async -> Bool {
        if error == nil { restart() }
        guard Self.isNeeded(after: error) else { return false }
        let now = NIODeadline.now()
        let last = end ?? now + patience
        end = last
        guard now < last else { return false }
        if !isTold { Terminal.say("\(tool): waiting for the quota controller_mutation_rate") }
        isTold = true
        try? await Task.sleep(for: .milliseconds(250))
        return !Task.isCancelled
    }
}
