import ControllerAssembly
import Daemon
import Glibc

/// controllerd: keeps the cluster's metadata and gives the brokers their orders.
@main
enum Main {
    /// What runs: started from top to bottom, stopped from bottom to top.
    static func services(of controller: ControllerDaemon) -> [DaemonService] {
        [
            controller.console,
            DaemonService("log recovery", start: controller.recover, stop: controller.closeLog),
            controller.peerListener,
            DaemonService(
                "cluster",
                start: controller.joinCluster,
                stop: controller.moveLeadershipAway
            ),
            DaemonService("controller", start: controller.markServing, run: controller.work),
        ]
    }

    static func main() async {
        switch plan() {
        case .end(let status): exit(status.rawValue)
        case .serve(let serve): await run(serve)
        }
    }

    private static func plan() -> DaemonPlan {
        DaemonMain.plan("controllerd", endAtOnce: end) { start in
            let controller = ControllerDaemon(start)
            return await controller.run(services(of: controller))
        }
    }

    /// Exits here, because the way back to the main actor may need a new thread.
    private static func run(_ serve: @Sendable () async -> ExitStatus) async {
        exit(await serve().rawValue)
    }

    private static func end(_ status: ExitStatus) { _exit(status.rawValue) }
}
