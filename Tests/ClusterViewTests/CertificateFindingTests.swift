import JournalHistory
import Testing

@testable import ClusterView
@testable import KafkaClient

@Suite struct CertificateFindingTests {
    @Test func `a broker with a wrong certificate is not called away`() {
        let away = [1, 2].map { Finding(what: "\($0) away", advice: "", problem: .brokerAway($0)) }
        let said = Finding.correcting(away, by: [2: .failingTLS(reason: "expired")]).map(\.what)
        #expect(said == ["Broker 2 is reached, but TLS with it fails: expired.", "1 away"])
        let cutOff = Finding.correcting(away, by: [2: .cutOff]).map(\.what)
        #expect(cutOff == ["1 away", "Broker 2 runs, but is cut off from the cluster."])
        let back = Finding.correcting(away, by: [2: .cutOff], isLed: false).map(\.what)
        #expect(back == ["1 away", "Broker 2 runs, but counts as away."])
    }

    @Test func `a certificate that ends with its authority needs a new authority`() {
        var daemon = DaemonCertificates(isController: true, id: 1)
        daemon.certificates = ["peer", "peer_ca"].map {
            .init(purpose: $0, name: "", issuer: "", serial: "", notAfter: 86_400)
        }
        let advice = Finding.endingCertificates(of: [daemon], now: 0).map(\.advice).joined()
        #expect(advice.contains("Change to a new authority"))
    }

    @Test func `the certificate that ends next is named from 30 days before`() {
        func said(days: Int64...) -> [String] {
            var daemon = DaemonCertificates(isController: true, id: 1)
            daemon.certificates = days.map {
                .init(purpose: "peer", name: "", issuer: "", serial: "", notAfter: $0 * 86_400)
            }
            return Finding.endingCertificates(of: [daemon], now: 0).map(\.what)
        }
        let nine = "The peer certificate of controller 1 ends in 9 days"
        #expect(said(days: -1, 30).isEmpty)
        #expect(said(days: 365, 9) == ["\(nine)."])
        #expect(said(days: 29, 9) == ["\(nine), and others within 30 days."])
    }
}
