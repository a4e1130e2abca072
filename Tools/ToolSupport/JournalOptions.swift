public import ArgumentParser
import Glibc
public import JournalHistory
import Model
import NIOCore

/// The options of verbs that read journals: whose, and how far back.
public struct JournalOptions: ParsableArguments {
    /// Machines that are read by ssh.
    @Option(help: ArgumentHelp("Read the journal of a machine by ssh; may be repeated."))
    public var host: [String] = []

    /// Folders with journal files.
    @Option(
        help: ArgumentHelp("Read the journal files of a folder; may be repeated.", valueName: "dir")
    )
    public var directory: [String] = []

    /// Exported journals.
    @Option(
        help: ArgumentHelp(
            "Read all that journalctl -o export has written; - for stdin; may be repeated."
        )
    )
    public var file: [String] = []

    /// How far back.
    @Option(
        parsing: .unconditional,
        help: ArgumentHelp(
            "How far to look back, except in a --file: -5h, @2026-12-17T10:00.",
            valueName: "time"
        )
    )
    public var since = "-1d"

    /// Whether daemons are known by their names in the journal, not by their units.
    @Flag(help: "For daemons outside of Martlet's units; any local user can forge such lines.")
    public var anyUnit = false

    /// This machine's journal, for a day.
    public init() {}

    /// Checks the names of the machines.
    public func validate() throws {
        for host in host where host.hasPrefix("-") || host.isEmpty {
            throw ValidationError("'\(host)' is no machine")
        }
    }

    /// Whether the command line says which journals are read.
    public var areNamed: Bool { !(host.isEmpty && directory.isEmpty && file.isEmpty) }

    /// Reads all entries; what cannot be read is told of in the verb's name, and left out.
    ///
    /// - Parameter machines: those that are read beside this one if no journals are named.
    /// - Throws: why a journal cannot be read, if there is not one entry.
    public func read(for verb: String, orMachines machines: [String] = []) throws -> [JournalEntry]
    {
        var entries: [JournalEntry] = []
        var failure: ToolFailure?
        let sources = sources(or: machines)
        for source in sources {
            let count = entries.count
            do {
                try source.read(anyUnit: anyUnit) { entries.append($0) }
                if entries.count == count { Terminal.say("\(verb): \(absence(in: source))") }
            } catch let unread as ToolFailure {
                guard sources.count > 1 else { throw unread }
                // A machine that is down is often what is asked about: the others tell of it.
                Terminal.say("\(verb): \(unread.message)")
                failure = unread
            }
        }
        if entries.isEmpty, let failure { throw failure }
        return entries
    }

    /// Says so if only this machine's journal is read, while other verbs would ask other machines.
    public func warnOfOtherCluster(for verb: String) {
        // A wrong client file must not keep anybody from the journals.
        guard let addresses = try? ClusterOptions.parse([]).addresses(),
            let text = warning(ofClusterOn: addresses.map(\.host))
        else { return }
        Terminal.say("\(verb): \(text)")
    }

    /// What is said of a journal in which nothing was found.
    func absence(in source: JournalSource) -> String {
        if case .file = source { return "no entries of Martlet in \(source)" }
        guard anyUnit else {
            return "no entries of the units brokerd and controllerd in \(source) since \(since); "
                + "--any-unit finds daemons that were started otherwise"
        }
        return "no entries of Martlet in \(source) since \(since); "
            + "a daemon writes there only if its stderr is the journal"
    }

    func warning(ofClusterOn machines: [String]) -> String? {
        guard !areNamed, let first = machines.first, !machines.contains(where: Self.isThisMachine)
        else { return nil }
        return "this machine's journal is read, but other verbs ask the cluster on \(first); "
            + "--host reads the journals there"
    }

    func sources(or machines: [String]) -> [JournalSource] {
        let since = JournalSource.journalTime(since)
        var sources = host.map { JournalSource.host($0, since: since) }
        sources += directory.map { .directory($0, since: since) }
        sources += file.map { .file($0) }
        guard sources.isEmpty else { return sources }
        let others = Set(machines).filter { Self.isHostName($0) && !Self.isThisMachine($0) }
        return [.local(since: since)] + others.sorted().map { .host($0, since: since) }
    }

    /// Whether ssh takes a text for nothing but a machine's name: it comes from the cluster.
    private static func isHostName(_ text: String) -> Bool {
        !text.isEmpty && !text.hasPrefix("-")
            && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || ".:-_".contains($0)) }
    }

    /// Whether a host is this machine: only its own addresses can be bound.
    private static func isThisMachine(_ host: String) -> Bool {
        guard let address = try? SocketAddress.makeAddressResolvingHost(host, port: 0) else {
            return false
        }
        let descriptor = socket(Int32(address.protocol.rawValue), Int32(SOCK_DGRAM.rawValue), 0)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        return address.withSockAddr { bind(descriptor, $0, socklen_t($1)) } == 0
    }
}
