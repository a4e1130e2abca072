import Glibc

/// What a program prints, if it ends in time and with status 0.
func output(
    of words: [String],
    _ values: CheckBackRunner.Values,
    until deadline: ContinuousClock.Instant
) throws(CheckBackError) -> [UInt8] {
    var ends: [Int32] = [-1, -1]
    // Not a socket: a program could not open that as /dev/stdout.
    guard pipe(&ends) == 0 else {
        throw CheckBackError("\(words[0]) could not be started", code: errno)
    }
    for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
    _ = fcntl(ends[0], F_SETFL, O_NONBLOCK)
    defer { close(ends[0]) }
    let environment =
        ["PATH=/usr/local/bin:/usr/bin:/bin"]
        + values.map { "MARTLET_\($0.name.uppercased())=\($0.value)" }
    let (process, code) = start(words, environment, writingTo: ends[1])
    close(ends[1])
    guard code == 0 else { throw CheckBackError("\(words[0]) could not be started", code: code) }
    let read = Result { () throws(CheckBackError) in
        // A process that it has left behind may keep the pipe open.
        try readAll(ends[0], until: deadline) { bytes in
            let hasWord = bytes.drop { $0 <= 32 }.contains { $0 <= 32 }
            return hasWord && endsSilently(process, output: ends[0], until: deadline)
        }
    }
    // Its output is closed a moment before it has ended.
    while case .success = read, !hasEnded(process), ContinuousClock.now < deadline { usleep(1_000) }
    // Until it is waited for, nobody else can get its number.
    kill(-process, SIGKILL)
    kill(process, SIGKILL)
    var status: Int32 = -1
    while waitpid(process, &status, 0) < 0, errno == EINTR {}
    let bytes = try read.get()
    guard status == 0 else {
        let how = status & 127 == 0 ? "status \(status >> 8)" : "signal \(status & 127)"
        throw CheckBackError("\(words[0]) ended with \(how)")
    }
    return bytes
}

/// Whether a program ends in time, while nothing more happens on its output.
private func endsSilently(
    _ process: pid_t,
    output: Int32,
    until deadline: ContinuousClock.Instant
) -> Bool {
    var wanted = pollfd(fd: output, events: Int16(POLLIN), revents: 0)
    while ContinuousClock.now < deadline {
        // In this order, so that its last words are not missed.
        let isOver = hasEnded(process)
        if poll(&wanted, 1, isOver ? 0 : 10) > 0 { return false }
        if isOver { return true }
    }
    return false
}

private func hasEnded(_ process: pid_t) -> Bool {
    var info = siginfo_t()
    let result = waitid(P_PID, id_t(process), &info, WEXITED | WNOHANG | WNOWAIT)
    return result != 0 || info.si_signo != 0
}

private typealias CloseFrom =
    @convention(c) (UnsafeMutablePointer<posix_spawn_file_actions_t>, Int32) -> Int32

/// glibc's headers hide it behind a feature macro.
private let closeFrom: CloseFrom? = dlsym(nil, "posix_spawn_file_actions_addclosefrom_np").map {
    unsafeBitCast($0, to: CloseFrom.self)
}

/// Starts a program as the leader of a new process group; the code is 0 if it runs.
private func start(
    _ words: [String],
    _ environment: [String],
    writingTo descriptor: Int32
) -> (process: pid_t, code: Int32) {
    var actions = posix_spawn_file_actions_t()
    posix_spawn_file_actions_init(&actions)
    defer { posix_spawn_file_actions_destroy(&actions) }
    posix_spawn_file_actions_adddup2(&actions, descriptor, 1)
    posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0)
    // Its errors go where the daemon's go: under systemd, to the journal.
    guard let closeFrom, closeFrom(&actions, 3) == 0 else { return (0, ENOSYS) }
    var attributes = posix_spawnattr_t()
    posix_spawnattr_init(&attributes)
    defer { posix_spawnattr_destroy(&attributes) }
    var signals = sigset_t()
    sigemptyset(&signals)
    posix_spawnattr_setsigmask(&attributes, &signals)
    sigfillset(&signals)
    posix_spawnattr_setsigdefault(&attributes, &signals)
    posix_spawnattr_setflags(
        &attributes,
        Int16(POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF)
    )
    let (arguments, variables) = (words.map { strdup($0) }, environment.map { strdup($0) })
    defer { for text in arguments + variables { free(text) } }
    var process: pid_t = 0
    let code = posix_spawn(
        &process,
        words[0],
        &actions,
        &attributes,
        arguments + [nil],
        variables + [nil]
    )
    return (process, code)
}
