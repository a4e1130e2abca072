import CSystemd
import Glibc

/// The descriptors through which Dispatch takes signals.
///
/// If it gets none, it says nothing, and the process then ignores these signals.
public enum SignalDescriptors {
    /// Tries to get one, and returns why the system refuses; nil if it does not.
    public static func refusal() -> String? {
        var noSignals = sigset_t()
        let descriptor = signalfd(-1, &noSignals, Int32(SFD_CLOEXEC))
        guard descriptor >= 0 else { return String(cString: strerror(errno)) }
        close(descriptor)
        return nil
    }
}
