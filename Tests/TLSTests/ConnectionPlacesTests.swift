import NIOCore
import NIOEmbedded
import TLS
import Testing

@Suite struct ConnectionPlacesTests {
    @Test func `a caller by IPv4 has one address at all listeners`() throws {
        let mapped = try SocketAddress(ipAddress: "::ffff:10.0.0.1", port: 1)
        #expect(mapped.callerAddress == "10.0.0.1")
        for host in ["10.0.0.1", "::1", "fd00::ffff:a00:1", "::ffff:1:a00:1"] {
            let address = try SocketAddress(ipAddress: host, port: 1)
            #expect(address.callerAddress == host)
        }
    }

    @Test func `who connects again and again pushes out only its own connections`() {
        var places = ConnectionPlaces(countMax: 4)
        let peer = EmbeddedChannel()
        let strangers = (0..<20).map { _ in EmbeddedChannel() }
        _ = places.add(peer, from: "10.0.0.1")
        for (number, stranger) in strangers.enumerated() {
            let lost = places.add(stranger, from: "203.0.113.7")
            let isExpected = number < 3 ? lost == nil : lost === strangers[number - 3]
            #expect(isExpected, "connection \(number)")
        }
        let results = [places.remove(peer), places.remove(peer), places.remove(strangers[0])]
        #expect(results == [true, false, false])
    }

    @Test func `among addresses with as many connections the oldest one goes`() {
        var places = ConnectionPlaces(countMax: 2)
        let channels = (0..<3).map { _ in EmbeddedChannel() }
        _ = places.add(channels[0], from: "a")
        _ = places.add(channels[1], from: "b")
        places.renew(channels[0])
        let isSecond = places.add(channels[2], from: "c") === channels[1]
        #expect(isSecond)
    }
}
