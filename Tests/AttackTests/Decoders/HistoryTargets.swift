import NIOCore

@testable import ActivityLog

extension FuzzTarget {
    /// The records of a broker's history, and the events that a controller sends.
    static let history = FuzzTarget("history") {
        var event = LoggedEvent()
        (event.source, event.text) = ("broker 1", "brokerd is ready")
        var buffer = ByteBuffer()
        event.write(to: &buffer)
        let sample = Sample(number: 7, rows: [Sample.Row(id: 1, value: 2)])
        return [Array(buffer.readableBytesView), sample.bytes]
    } _: { bytes in
        let (history, events) = (MetricHistory(), EventLog(source: "", run: 0))
        let sample = Sample(bytes)
        sample.map(history.restore)
        events.restore([bytes])
        var buffer = ByteBuffer(bytes: bytes)
        _ = events.adopt([LoggedEvent(reading: &buffer)?.base64 ?? ""])
        return (sample == nil ? 0 : 1) + 2 * events.takeUnsaved().count
    }
}
