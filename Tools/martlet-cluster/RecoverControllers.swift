import ArgumentParser
import BrokerServer
import Controller
import Disk
import Metadata
import Model
import Settings
import ToolSupport

struct RecoverControllers: ToolCommand {
    static let configuration = CommandConfiguration(
        commandName: "recover-controllers",
        abstract: "Starts again with one controller when most have lost their data.",
        usage: "martlet cluster recover-controllers [<dir> ...] [<option> ...]",
        discussion: """
            Every broker keeps a copy of the metadata. Run this on the machine of the new \
            controller, as root, while controllerd is stopped. Name brokers' data directories, or \
            folders with copies of their metadata.journal and broker.json: the newest is taken, so \
            those of all brokers are needed, unless --without-broker names them. \
            Shows what it will do and asks; then start controllerd. \
            Stop all other controllers first, and move their data directories away, also of one \
            that still has its data; add-controller adds them afterwards. While a majority of the \
            controllers still has its data, use replace-controller instead.
            """
    )

    @Argument(help: ArgumentHelp("Brokers' data directories.", valueName: "dir"))
    var directories: [String] = ["/var/lib/martlet/broker"]

    @Option(help: ArgumentHelp("The settings of the new controller.", valueName: "file"))
    var config = "/etc/martlet/controllerd.yaml"

    @Option(help: ArgumentHelp("A broker whose copy is lost; may be repeated.", valueName: "id"))
    var withoutBroker: [Int32] = []

    @Option(
        help: ArgumentHelp(
            "A former controller at whose address something else listens; may be repeated.",
            valueName: "id"
        )
    )
    var ignoreController: [Int32] = []

    @Flag(help: "Do not ask.")
    var yes = false

    private struct Copy {
        let path: String
        let copy: MetadataCopy
    }

    func perform() async throws {
        let settings: ControllerSettings
        do {
            settings = try ControllerSettings.load(path: config)
        } catch {
            throw ToolFailure(.usage, "\(error)")
        }
        let files = RealFiles()
        let copies = try read(files)
        let newest = copies.max { $0.copy.metadata.isBehind($1.copy.metadata) }
        guard let newest else { throw ToolFailure(.usage, "no directory is given") }
        try await requireStopped(newest.copy.metadata.controllerReplicas)
        try requireEmpty(settings.dataDirectory, files)
        try requireAll(copies, of: newest.copy.metadata)
        show(copies, newest, settings)
        guard yes || Terminal.confirm("Begin with controller \(settings.controllerID)?") else {
            throw ToolFailure(.refused, "nothing was changed")
        }
        if !yes {
            // A controller may have come back while the question waited.
            try await requireStopped(newest.copy.metadata.controllerReplicas)
            try requireEmpty(settings.dataDirectory, files)
            try requireSame(copies, files)
        }
        // Half a directory has the cluster's id, and none of its metadata.
        let advice = """
            Do not start controllerd: empty \(settings.dataDirectory), and run this command again.
            """
        do {
            try files.makeDirectories(settings.dataDirectory)
            try await saying(whenInterrupted: "martlet cluster: interrupted. \(advice)") {
                try await RecoveredController.write(
                    newest.copy.metadata,
                    after: copies.map(\.copy.epoch).max() ?? 0,
                    for: settings.controllerID,
                    at: settings.advertised.peer.description,
                    in: settings.dataDirectory,
                    files: files
                )
            }
        } catch {
            throw ToolFailure(.refused, "\(settings.dataDirectory): \(error)", advice: advice)
        }
        // systemd changes the owner only at the usual path, and only if the top has another one.
        print("\(settings.dataDirectory) is written. Give it to controllerd's user, and start:")
        print("  chown -R martlet: \(settings.dataDirectory) && systemctl start controllerd")
        print("Should partitions stay without a leader then, restart their brokers one by one.")
    }

    /// Brokers stay with controllers that run, and forget what these did once they meet a new one.
    private func requireStopped(_ controllers: [ControllerReplica]) async throws {
        for former in controllers where !ignoreController.contains(former.id.rawValue) {
            guard await RecoveredController.isListening(at: former.address) else { continue }
            throw ToolFailure(
                .refused,
                "controller \(former.id) seems to run at \(former.address); nothing was changed",
                advice: """
                    If most controllers have their data, use martlet cluster replace-controller. \
                    Otherwise stop all of them first. If something else listens there: \
                    --ignore-controller \(former.id)
                    """
            )
        }
    }

    private func requireEmpty(_ path: String, _ files: RealFiles) throws {
        do {
            guard try files.kind(of: path) != nil || files.leadsToDirectory(path) else { return }
        } catch {
            throw ToolFailure(.refused, "\(error)")
        }
        guard (try? files.list(path))?.isEmpty == true else {
            throw ToolFailure(
                .refused,
                "'\(path)' is not empty",
                advice: "Stop controllerd and move the directory away; keep it until all is well."
            )
        }
    }

    /// What the brokers have learned since their copies were read would be lost.
    private func requireSame(_ shown: [Copy], _ files: RealFiles) throws {
        for (old, new) in zip(shown, try read(files))
        where old.copy.metadata.version != new.copy.metadata.version
            || old.copy.epoch != new.copy.epoch
        {
            throw ToolFailure(
                .refused,
                "the copy in \(new.path) is no longer as shown; nothing was changed",
                advice: "If the controllers are still lost, run this again with fresh copies."
            )
        }
    }

    /// A copy cannot tell how old it is, and the new controller overwrites all newer ones.
    private func requireAll(_ copies: [Copy], of metadata: ClusterMetadata) throws {
        let named = copies.compactMap(\.copy.broker) + withoutBroker
        let missing = metadata.brokers.map(\.id.rawValue).filter { !named.contains($0) }
        guard !missing.isEmpty else { return }
        let options = missing.map { "--without-broker \($0)" }.joined(separator: " ")
        throw ToolFailure(
            .refused,
            "no copy of broker \(Words.list(missing)) is given; nothing was changed",
            advice: """
                Topics that only a missing copy knows would be lost. Bring metadata.journal and \
                broker.json of each broker in a folder of its own, and name all folders. Only if \
                these files are lost: \(options)
                """
        )
    }

    private func read(_ files: RealFiles) throws -> [Copy] {
        let copies = try directories.map { path in
            do {
                return Copy(path: path, copy: try MetadataCopy(in: path, files: files))
            } catch {
                throw ToolFailure(
                    .refused,
                    "\(error)",
                    advice: """
                        Name what data_directory says in a broker's settings; as root. If that \
                        broker has lost its disk, leave its folder out and use --without-broker.
                        """
                )
            }
        }
        guard Set(copies.map(\.copy.metadata.clusterID)).count <= 1 else {
            throw ToolFailure(
                .refused,
                "these are brokers of different clusters",
                advice: "If one has a new disk, see \"second cluster\" in martlet-operations(7)."
            )
        }
        return copies
    }

    private func show(_ copies: [Copy], _ newest: Copy, _ settings: ControllerSettings) {
        var table = TextTable(
            ["copy", "version", "topics", "partitions", ""],
            rightAligned: [1, 2, 3]
        )
        for one in copies {
            let metadata = one.copy.metadata
            var remark = one.path == newest.path ? "is taken" : ""
            if let damage = one.copy.damage { remark += " (its end is damaged: \(damage))" }
            table.add([
                one.path, "\(metadata.version)", "\(metadata.topics.count)",
                "\(metadata.partitionCount)", remark,
            ])
        }
        print(table.text, terminator: "")
        let metadata = newest.copy.metadata
        let silent = metadata.brokers.map(\.id.rawValue)
        print(
            """
            cluster      \(metadata.clusterID?.description ?? "(has no id)")
            brokers      \(Words.list(silent))
            controller   \(settings.controllerID)@\(settings.advertised.peer), alone
            Missing are changes of topics and settings that none of these copies had heard of: \
            usually none, if they are fresh and one of their brokers heard the controllers to the \
            end. Otherwise partitions that were created or moved since then may be lost.
            The former controllers must never be started with their old data again. More \
            controllers are added afterwards, with martlet cluster add-controller.
            """
        )
    }
}
