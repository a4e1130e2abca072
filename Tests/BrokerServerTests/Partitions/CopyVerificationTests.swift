import Testing

@testable import BrokerServer
@testable import RaftHost

@Suite struct CopyVerificationTests {
    private func ended(finding count: Int) -> ScrubProgress {
        ScrubProgress(isUnderWay: false, findingCount: count)
    }

    @Test(arguments: [[0], [9, 2, 0], [9, 2, 2]])
    func `scrubs are repeated while they find less damage`(counts: [Int]) {
        var verification = CopyVerification()
        // The first result is that of an earlier scrub.
        for count in [0] + counts.dropLast() {
            let begins = [ended(finding: count), ScrubProgress()].map { verification.look(at: $0) }
            #expect(begins == [true, false] && !verification.isFinished)
        }
        let begins = verification.look(at: counts.last.map(ended))
        #expect(!begins && verification.isFinished)
    }

    @Test func `a copy that cannot be read is tried again after a pause`() {
        var verification = CopyVerification()
        let pause = CopyVerification.pauseLooks
        let begun = (0...pause).filter { _ in verification.look(at: nil) }
        #expect(begun == [0, pause] && !verification.isFinished)
    }
}
