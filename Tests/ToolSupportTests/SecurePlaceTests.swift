import Model
import Testing

@testable import ToolSupport

@Suite struct SecurePlaceTests {
    private let place = SecurePlace(
        bootstrap: "b1:9093,b2:9093",
        isEncrypted: true,
        authorities: "/etc/ca.crt"
    )

    @Test func `librdkafka gets its own names`() {
        #expect(
            place.settings(of: "app", mechanism: .scramSHA512, for: .librdkafka) == """
                bootstrap.servers=b1:9093,b2:9093
                security.protocol=SASL_SSL
                sasl.mechanism=SCRAM-SHA-512
                sasl.username=app
                sasl.password=PASSWORD
                ssl.ca.location=/etc/ca.crt
                """
        )
    }

    @Test func `Java gets a login module, in which no name ends the text`() {
        let text = place.settings(of: #"a"b"#, mechanism: .scramSHA256, for: .java)
        #expect(text.contains(#"ScramLoginModule required username="a\\"b" password="PASSWORD";"#))
        #expect(text.contains("\nssl.truststore.type=PEM\nssl.truststore.location=/etc/ca.crt"))
    }

    @Test func `a port for certificates is never given to a client with a password`() {
        var place = place
        place.usePasswordPorts(beside: [
            Address(host: "b1", port: 9094), Address(host: "b1", port: 9104),
        ])
        #expect(place.bootstrap == "b1:9093,b1:9103")
        place.usePasswordPorts(beside: [Address(host: "b1", port: 443)])
        #expect(place.bootstrap == "b1:PORT")
        #expect(place.note?.contains("fill in PORT") == true)
    }

    @Test func `Python gets a dictionary`() {
        let plain = SecurePlace(bootstrap: "h:1", isEncrypted: false, authorities: nil)
        #expect(
            plain.settings(of: "app", mechanism: .scramSHA512, for: .python) == """
                settings = {
                    "bootstrap_servers": "h:1",
                    "security_protocol": "SASL_PLAINTEXT",
                    "sasl_mechanism": "SCRAM-SHA-512",
                    "sasl_plain_username": "app",
                    "sasl_plain_password": "PASSWORD",
                }
                """
        )
    }
}
