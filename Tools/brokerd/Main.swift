import BrokerAssembly
import Daemon
import Glibc

/// brokerd: serves Kafka clients from partitions that are Raft groups.
@main
enum Main {
    /// What runs: started from top to bottom, stopped from bottom to top.
    static func services(of broker: BrokerDaemon) -> [DaemonService] {
        [
            broker.console,
            DaemonService("log recovery", start: broker.recover, stop: broker.closeLog),
            DaemonService("history", start: broker.recordHistory),
            broker.peerListener,
            DaemonService(
                "controllers",
                start: {},
                run: broker.followControllers,
                stop: broker.leave
            ),
            DaemonService("client listener", start: broker.serveClients, stop: broker.stopServing),
        ]
    }

    static func main() async {
        switch plan() {
        case .end(let status): exit(status.rawValue)
        case .serve(let serve): await run(serve)
        }
    }

    private static func plan() -> DaemonPlan {
        DaemonMain.plan("brokerd", needs: BrokerDaemon.needs, endAtOnce: end) { start in
            let broker = BrokerDaemon(start)
            return await broker.run(services(of: broker))
        }
    }

    /// Exits here, because the way back to the main actor may need a new thread.
    private static func run(_ serve: @Sendable () async -> ExitStatus) async {
        exit(await serve().rawValue)
    }

    private static func end(_ status: ExitStatus) { _exit(status.rawValue) }
}
