import Testing

@testable import ClusterView
@testable import KafkaClient

@Suite struct CertificateFindingTests {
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
