import Model
import Raft
import RaftHost
import Settings

// Advice for the operator of a controller whose data are damaged: it is not replaced automatically.
extension ControllerDaemon {
    /// For one of several controllers.
    var replacement: String {
        """
        move \(settings.dataDirectory) away, start controllerd again and run \
        martlet cluster replace-controller \(settings.controllerID)
        """
    }

    /// For the only controller.
    var recovery: String {
        """
        move \(settings.dataDirectory) away and, before controllerd starts again, run \
        martlet cluster recover-controllers, which takes the metadata from the brokers' copies
        """
    }

    /// Why this controller ends, if its copy of the metadata is not to be trusted.
    ///
    /// If it only stopped voting, the operator would not notice.
    func damage(_ manager: RaftManager) -> String? {
        guard let replica = manager.replica(.metadata), replica.isSuspect else { return nil }
        let remedy = replica.configuration.voters.count > 1 ? replacement : recovery
        return "the metadata of this controller are damaged: \(remedy)"
    }
}
