import Glibc
import Systemd

/// What the system must allow a daemon, or it does not start.
public struct ProcessNeeds: Sendable {
    /// Files that are open at a time.
    public var openFiles = ProcessLimits.openFilesMin
    /// Threads, with those that are started only when there is work for them.
    public var threads = ProcessLimits.threadsMin

    /// What every daemon needs.
    public init() {}
}

/// What the system lets this process have.
///
/// It is looked at before anything else: a library that gets no thread later on hangs or traps,
/// without a word.
public enum ProcessLimits {
    /// Files that a daemon needs; of fewer, its listeners may leave too few for the log.
    static let openFilesMin = 1024

    /// Threads that a daemon needs: its own, and in its pools one for each processor, of which no
    /// more than some are ever started or busy.
    static var threadsMin: Int { 16 + 2 * min(sysconf(Int32(_SC_NPROCESSORS_ONLN)), 16) }

    /// How many files the process may have open at a time; daemons raise their own limit to it.
    public static func openFilesMax() -> Int {
        var limit = rlimit()
        guard getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 else {
            return .max
        }
        return Int(clamping: limit.rlim_max)
    }

    /// The memory that the system lets this process and its group have (`MemoryMax=`); nil if all.
    public static func memoryMax() -> Int? {
        memoryMax(groups: text(of: "/proc/self/cgroup")) {
            text(of: "/sys/fs/cgroup\($0)/memory.max")
        }
    }

    /// The least of what a control group and those above it may have.
    ///
    /// - Parameters:
    ///   - groups: `/proc/self/cgroup`; the line that begins with `0::` holds the group's path.
    ///   - limit: what `memory.max` of a group says: a number of bytes, or `max`.
    static func memoryMax(groups: String, limit: (String) -> String) -> Int? {
        leastLimit(groups: groups) { Int(limit($0).prefix { $0 != "\n" }) }
    }

    /// How many cores this process may keep busy (`CPUQuota=`, `CPUAffinity=`); nil if unknown.
    public static func coresMax() -> Int? {
        coresMax(status: text(of: "/proc/self/status"), groups: text(of: "/proc/self/cgroup")) {
            text(of: "/sys/fs/cgroup\($0)/cpu.max")
        }
    }

    /// The lesser of the allowed cores and the quota; a part of a core counts as a whole one.
    ///
    /// - Parameters:
    ///   - status: `/proc/self/status`; it has a hexadecimal mask of the allowed cores.
    ///   - quota: what `cpu.max` of a group says: microseconds or `max`, and the period.
    static func coresMax(status: String, groups: String, quota: (String) -> String) -> Int? {
        let key = "Cpus_allowed:"
        let mask = status.split(separator: "\n").first { $0.hasPrefix(key) }?.dropFirst(key.count)
        let allowed = mask?.compactMap(\.hexDigitValue).map(\.nonzeroBitCount).reduce(0, +)
        let byQuota = leastLimit(groups: groups) { group in
            let times = quota(group).split(whereSeparator: \.isWhitespace).compactMap { Int($0) }
            guard times.count == 2, times.allSatisfy({ $0 > 0 }) else { return nil }
            return (times[0] - 1) / times[1] + 1
        }
        return [allowed, byQuota].compactMap { $0 }.min()
    }

    private static func leastLimit(groups: String, limit: (String) -> Int?) -> Int? {
        let own = groups.split(separator: "\n").first { $0.hasPrefix("0::/") }
        guard var path = own?.dropFirst(3) else { return nil }
        var least: Int?
        while true {
            if let own = limit(path == "/" ? "" : String(path)) { least = min(least ?? own, own) }
            guard path.count > 1, let slash = path.lastIndex(of: "/") else { return least }
            path = slash == path.startIndex ? "/" : path[..<slash]
        }
    }

    /// The beginning of a small file of the kernel's; empty if it cannot be read.
    private static func text(of path: String) -> String {
        guard let file = fopen(path, "re") else { return "" }
        defer { fclose(file) }
        var bytes = [UInt8](repeating: 0, count: 4096)
        let count = fread(&bytes, 1, bytes.count, file)
        return String(decoding: bytes[..<count], as: UTF8.self)
    }

    /// Which limit is too low, in words for an operator; nil when all are high enough.
    static func shortage(openFiles: Int, threads: Int, needs: ProcessNeeds = .init()) -> String? {
        if openFiles < needs.openFiles {
            return """
                it may have \(openFiles) files open and needs \(needs.openFiles): raise \
                LimitNOFILE= of the unit, or ulimit -n
                """
        }
        if threads < needs.threads {
            return """
                the system gives it \(threads) threads and it needs \(needs.threads): raise \
                TasksMax= of the unit, or the limit of its user's processes
                """
        }
        return nil
    }

    /// Starts threads until there are so many at once or the system refuses, and ends them again.
    ///
    /// - Returns: how many there were.
    static func startableThreads(upTo count: Int) -> Int {
        let gate = UnsafeMutablePointer<pthread_mutex_t>.allocate(capacity: 1)
        defer { gate.deallocate() }
        pthread_mutex_init(gate, nil)
        defer { pthread_mutex_destroy(gate) }
        pthread_mutex_lock(gate)
        var threads: [pthread_t] = []
        while threads.count < count {
            var thread = pthread_t()
            let failure = pthread_create(
                &thread,
                nil,
                { gate in
                    guard let gate = gate?.assumingMemoryBound(to: pthread_mutex_t.self) else {
                        return nil
                    }
                    pthread_mutex_lock(gate)
                    pthread_mutex_unlock(gate)
                    return nil
                },
                gate
            )
            guard failure == 0 else { break }
            threads.append(thread)
        }
        pthread_mutex_unlock(gate)
        for thread in threads { pthread_join(thread, nil) }
        return threads.count
    }
}

extension DaemonSetup {
    /// Says why the daemon cannot start, if a limit of the system is too low for it.
    ///
    /// Call before anything that starts a thread; the line is written at once.
    ///
    /// - Returns: the status to exit with; nil when there is enough of everything.
    public static func refuseShortage(identifier: String, needs: ProcessNeeds) -> ExitStatus? {
        let shortage = ProcessLimits.shortage(
            openFiles: ProcessLimits.openFilesMax(),
            threads: ProcessLimits.startableThreads(upTo: needs.threads),
            needs: needs
        )
        guard let shortage else { return nil }
        let sink: any LogSink =
            JournalStream.isConnected()
            ? JournalSink(identifier: identifier) : StandardErrorSink()
        sink.write(LogLines.limitTooLow(identifier, shortage))
        return .failure
    }
}
