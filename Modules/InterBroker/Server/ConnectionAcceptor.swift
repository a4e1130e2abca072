import Glibc
import NIOCore
import Synchronization
import Systemd

/// Takes connections out of the kernel's queue of a port, on a thread of its own.
///
/// An event loop takes a few in each turn, and its turns get long under a flood. The queue then
/// runs over, the kernel drops the first packets of all callers alike, and these wait for a second
/// or more. This thread closes an unwanted connection in less time than it takes to open one.
///
/// - Thread: any.
final class ConnectionAcceptor: Sendable {
    /// Gets a connection's descriptor, and has to close it; must not block.
    typealias Take = @Sendable (NIOBSDSocket.Handle, SocketAddress?) -> Void

    /// How many connections are taken before the thread looks whether it is to stop.
    private static let batchMax = 64
    /// How long the thread waits after an error, such as a lack of file descriptors.
    private static let pauseMilliseconds: Int32 = 100

    private let socket: NIOBSDSocket.Handle
    /// The thread stops when the other end of `stopSignal` is closed.
    private let stopSignal: Int32
    private let stopSender: Int32
    private let waiter = Mutex<CheckedContinuation<Void, Never>?>(nil)

    /// Starts to accept; the socket belongs to this object from now on, unless this throws.
    ///
    /// - Parameter failed: hears of the first error in a row.
    /// - Parameter lost: called once if the socket does not listen any more.
    init(
        _ socket: NIOBSDSocket.Handle,
        take: @escaping Take,
        failed: @escaping @Sendable (IOError) -> Void,
        lost: @escaping @Sendable () -> Void
    ) throws(IOError) {
        var pair: [Int32] = [-1, -1]
        let kind = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue)
        // A socket that systemd has kept may have a short queue from an earlier release.
        guard listen(socket, ListeningSocket.backlog) == 0,
            fcntl(socket, F_SETFL, fcntl(socket, F_GETFL) | O_NONBLOCK) == 0,
            socketpair(AF_UNIX, kind, 0, &pair) == 0
        else { throw IOError(errnoCode: errno, reason: "listen") }
        self.socket = socket
        (stopSignal, stopSender) = (pair[0], pair[1])
        NamedThread.start(name: "peer accept") { [self] in run(take, failed, lost) }
    }

    /// Closes the socket, once; nothing is taken after this has returned.
    func stop() async {
        await withCheckedContinuation { continuation in
            waiter.withLock { $0 = continuation }
            // Unlike a close, this is seen even if a child process has a copy of the descriptor.
            shutdown(stopSender, Int32(SHUT_RDWR))
        }
        close(stopSender)
    }

    private func run(_ take: Take, _ failed: (IOError) -> Void, _ lost: () -> Void) {
        var watched = [stopSignal, socket].map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
        var isFailing = false
        var isLost = false
        while true {
            poll(&watched, isFailing ? 1 : 2, isFailing ? Self.pauseMilliseconds : -1)
            if watched[0].revents != 0 { break }
            let error = acceptSome(take)
            if let error, !isFailing { failed(error) }
            isFailing = error != nil
            // Other errors pass. This one means that the kernel has taken the socket away.
            if error?.errnoCode == EINVAL, !isLost {
                isLost = true
                lost()
            }
        }
        close(socket)
        close(stopSignal)
        waiter.withLock { $0.take() }?.resume()
    }

    private func acceptSome(_ take: Take) -> IOError? {
        for _ in 0..<Self.batchMax {
            var code: Int32 = 0
            let (connection, address) = ListeningSocket.address { name, size in
                let connection = accept(socket, name, size)
                code = errno
                return connection
            }
            if connection >= 0 {
                take(connection, address)
            } else if code == EAGAIN {
                return nil
            } else if code != EINTR, code != ECONNABORTED {
                return IOError(errnoCode: code, reason: "accept")
            }
        }
        return nil
    }
}
