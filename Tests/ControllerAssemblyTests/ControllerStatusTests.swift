import Console
import Model
import Testing

@testable import Controller
@testable import ControllerAssembly

@Suite struct ControllerStatusTests {
    private let store = MetadataStore()

    private func lead(_ leader: ControllerID, isConfirmed: Bool) {
        store.setLeadership(
            ControllerLeadership(leader: leader, epoch: 3, isConfirmed: isConfirmed)
        )
    }

    @Test func `the data of another controller are refused`() {
        let node = NodeID(owner: 2, incarnation: 3)
        #expect(ControllerDaemon.refusal(ofData: node, by: 2) == nil)
        let reason = ControllerDaemon.refusal(ofData: node, by: 1)
        #expect(reason?.hasPrefix("belongs to controller 2") == true)
    }

    @Test func `the status line says who leads`() {
        let status = ControllerStatus(1, store)
        #expect(status.line == "no leader of the controllers yet")
        lead(2, isConfirmed: false)
        #expect(status.line == "following controller 2, the leader: 0 brokers online, 0 topics")
        lead(1, isConfirmed: false)
        #expect(status.line == "becoming the leader: 0 brokers online, 0 topics")
        lead(1, isConfirmed: true)
        #expect(status.line == "leader in epoch 3: 0 brokers online, 0 topics")
    }

    @Test func `a controller is not healthy while one write hangs`() {
        let status = ControllerStatus(1, store)
        lead(2, isConfirmed: false)
        status.isServing = true
        func isHealthy(after looks: Int, at job: UInt64?) -> Bool {
            for _ in 0..<looks { status.look(atWrite: job) }
            return status.healthReport.isHealthy
        }
        #expect(isHealthy(after: 10, at: 1) && isHealthy(after: 10, at: 2), "it is only slow")
        #expect(!isHealthy(after: 1, at: 2) && status.line.hasSuffix("do not return in time"))
        #expect(isHealthy(after: 1, at: nil) && isHealthy(after: 20, at: nil))
    }

    @Test func `the status says that reads fail or hang, until they work`() {
        let status = ControllerStatus(1, store)
        func isTold(after looks: Int, at job: UInt64?, isFailing: Bool = false) -> Bool {
            for _ in 0..<looks { status.look(atRead: job, isFailing: isFailing) }
            return status.line.hasSuffix("reads from its disk fail or do not return")
        }
        #expect(isTold(after: 1, at: nil, isFailing: true))
        #expect(!isTold(after: 10, at: 1), "it is only slow")
        #expect(isTold(after: 1, at: 1) && status.hasHangingRead)
        #expect(!isTold(after: 1, at: nil) && !status.hasHangingRead)
    }

    @Test func `a controller is healthy when it has started, is a member and knows a leader`() {
        let status = ControllerStatus(1, store)
        lead(2, isConfirmed: false)
        #expect(!status.healthReport.isHealthy)
        status.isServing = true
        #expect(status.healthReport.isHealthy)
        status.isRemoved = true
        #expect(!status.healthReport.isHealthy)
        status.isRemoved = false
        store.setLeadership(.unknown)
        #expect(!status.healthReport.isHealthy)
    }
}
