import Metadata
import Model
import Testing

@testable import Controller

/// Which commands get the last room on a full disk.
@Suite struct UrgencyTests {
    @Test func `producer ids come after deletions, and before other changes`() {
        let deletion = MetadataCommand.deleteTopic(TopicID(.zero))
        #expect(deletion.urgencyOnFullDisk == .makesRoom)
        #expect(MetadataCommand.allocateProducerIDs(1_000).urgencyOnFullDisk == .letsClientsBegin)
        #expect(MetadataCommand.decommissionBroker(BrokerID(1)).urgencyOnFullDisk == .usual)
    }
}
