import InterBroker
import InterBrokerProtocol
import Model

@testable import BrokerServer

extension ControllerLink.Configuration {
    /// How broker 1 of a test reaches its controllers; by default there is one.
    static func ofFirstBroker(
        _ controllers: [InterBrokerTarget] = [InterBrokerTarget(id: 1, address: "c1:9190")]
    ) -> Self {
        Self(
            broker: 1,
            controllers: controllers,
            registration: RegisterBrokerRequest(
                clientHost: "b1",
                clientPort: 9092,
                peerAddress: "b1:9192",
                directoryID: DirectoryID(UniqueID(high: 1, low: 1)),
                session: SessionID(UniqueID(high: 2, low: 2))
            )
        )
    }
}
