import ArgumentParser
import BrokerServer
import Disk
import Glibc
import ToolSupport

struct AcceptCopy: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "accept-copy",
        abstract: "Lets a broker go on with an older copy of its data directory.",
        usage: "martlet cluster accept-copy [<dir>] [<option> ...]",
        discussion: """
            A broker does not start on a data directory that came out of a backup or a snapshot: \
            it has forgotten what was acknowledged since. An empty directory is right, since the \
            other copies fill it. Use a backup only if there are no other copies: put it in place, \
            run this on the broker's machine, as root, while brokerd is stopped, then start \
            brokerd. Partitions are filled from the other brokers if these have more than half of \
            all copies; the rest goes on with what the backup holds, and what was written since is \
            lost. Partitions that are newer than the backup and had no other copy begin anew, \
            without records; the journal of the leading controller names those that need help.

            Partitions that had only this copy wait for the controllers. If they have got other \
            copies since, they may need martlet topic recover: see martlet-operations(7).
            """
    )

    @Argument(help: ArgumentHelp("The broker's data directory.", valueName: "dir"))
    var directory = "/var/lib/martlet/broker"

    @Flag(help: "Do not ask.")
    var yes = false

    private static let warning = """
        Warning: do not do this for most copies of a partition while another broker has
        a newer one, even if that broker is away. The older copies would outvote it, and
        its newer records would be deleted. Start with empty directories instead, and
        use martlet topic recover. A copy that was away counts as older, too: so start
        the other brokers first.
        """

    func perform() async throws {
        let files = RealFiles()
        guard AcceptedCopies.isPossible(in: directory, files) else {
            throw ToolFailure(
                .refused,
                "'\(directory)' is no data directory, or cannot be read",
                advice: "Name what data_directory says in the broker's settings; as root."
            )
        }
        do {
            let lock = try files.lock(directory)
            defer { lock.release() }
            Terminal.say(Self.warning)
            guard yes || Terminal.confirm("Lose what was written since this copy was made?") else {
                throw ToolFailure(.refused, "nothing was changed")
            }
            try AcceptedCopies.add(in: directory, at: Int64(time(nil)), files)
        } catch let error as DiskError {
            throw ToolFailure(
                .refused,
                "'\(directory)': \(error)",
                advice: error.isHeldByAnother ? "Stop brokerd first." : nil
            )
        }
        print("\(directory) is accepted: start it with systemctl start brokerd")
    }
}
