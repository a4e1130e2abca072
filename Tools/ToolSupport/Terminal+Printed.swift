// `stdout` is a variable in C, and its functions take a lock.
@preconcurrency import Glibc

extension Terminal {
    /// Lets `print` write each line at once to pipes and files too, as it does to a terminal.
    ///
    /// Otherwise what a verb says before it waits is seen at its end, or never if it is killed.
    /// Devices stay as they are: nobody reads along, and `finishPrinting` can say why they fail.
    static func printLineByLine() {
        var file = stat()
        guard fstat(STDOUT_FILENO, &file) == 0, file.st_mode & S_IFMT != S_IFCHR else { return }
        setvbuf(stdout, nil, _IOLBF, 0)
    }

    /// Writes what `print` still holds back, and fails if any of it could not be stored.
    ///
    /// A reader that has gone is no failure.
    static func finishPrinting() throws(ToolFailure) {
        let reason = fflush(stdout) == 0 ? "is the disk full?" : String(cString: strerror(errno))
        if ferror(stdout) != 0, mayDropOutput(STDOUT_FILENO) {
            throw ToolFailure(
                .refused,
                "cannot write: the output is non-blocking, and was full",
                advice: "A part of it is missing. Write to a file instead."
            )
        }
        guard ferror(stdout) != 0 else { return }
        var file = stat()
        let kind = fstat(STDOUT_FILENO, &file) == 0 ? file.st_mode & S_IFMT : 0
        if kind == S_IFIFO || kind == S_IFSOCK { return }
        // If it was closed at the start, its number may belong to an event loop by now.
        throw ToolFailure(.refused, "cannot write: \(kind == 0 ? "the output is closed" : reason)")
    }

    /// Whether `print` loses what does not fit, although somebody still reads.
    static func mayDropOutput(_ descriptor: Int32) -> Bool {
        var output = pollfd(fd: descriptor, events: 0, revents: 0)
        return poll(&output, 1, 0) == 0 && fcntl(descriptor, F_GETFL) & O_NONBLOCK != 0
    }
}
