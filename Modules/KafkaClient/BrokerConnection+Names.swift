import HostNames
import Model
import NIOCore
import NIOPosix

/// Why the name of a broker's host has led to no address.
enum NameFailure: Error, CustomStringConvertible {
    case unknown(String)
    case unanswered(String)

    var description: String {
        switch self {
        case .unknown(let host): "cannot resolve the host name \(host)"
        case .unanswered(let host): "no name server has answered for \(host)"
        }
    }
}

extension ClientBootstrap {
    /// Connects; the name of a host is looked up first, an IP address is not.
    ///
    /// The look-up has its own time, half as much again as `connectTimeout`: if the first name
    /// server is dead, the system asks the second one after just five seconds.
    func connect(
        to address: Address,
        on loop: any EventLoop,
        options: ClientOptions,
        lookUps: HostLookUps
    ) -> EventLoopFuture<any Channel> {
        if let number = address.numeric { return connect(to: number) }
        let names = lookUps.resolver(of: address, on: loop)
        // A promise keeps its first result.
        let ended = loop.makePromise(of: Void.self)
        let limit = options.connectTimeout + .nanoseconds(options.connectTimeout.nanoseconds / 2)
        let timer = loop.scheduleTask(in: limit) {
            ended.fail(NameFailure.unanswered(address.host))
        }
        names.found.whenComplete { result in
            timer.cancel()
            ended.completeWith(
                result.map { _ in }.mapError { _ in NameFailure.unknown(address.host) }
            )
        }
        return ended.futureResult.assumeIsolated().flatMap {
            self.resolver(names).connect(host: address.host, port: address.port)
        }.nonisolated()
    }
}
