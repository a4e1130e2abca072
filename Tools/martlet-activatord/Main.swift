import Activator
import Daemon
import Glibc

/// martlet-activatord: starts a systemd unit for each message of a topic.
@main
enum Main {
    /// What runs: started from top to bottom, stopped from bottom to top.
    static func services(of activator: ActivatorDaemon) -> [DaemonService] {
        [
            DaemonService("template", start: activator.checkTemplate),
            DaemonService("earlier units", start: activator.stopEarlierUnits),
            DaemonService("share group", start: activator.join, stop: activator.leave),
        ]
    }

    static func main() async {
        if let status = ActivatorDaemon.refuseShortage() { exit(status.rawValue) }
        exit(await ActivatorDaemon.main(services: services(of:)).rawValue)
    }
}
