import Settings
import Testing

@Suite struct PlainNumberTests {
    @Test(arguments: [
        ("retention.ms", "7d", "604800000"), ("retention.ms", "12h", "43200000"),
        ("segment.ms", "30min", "1800000"), ("segment.ms", "90s", "90000"),
        ("flush.ms", "5ms", "5"), ("segment.bytes", "100MiB", "104857600"),
        ("retention.bytes", "2GiB", "2147483648"), ("producer_byte_rate", "1MiB", "1048576"),
    ])
    func `a unit is worked out`(setting: String, written: String, plain: String) {
        #expect(PlainNumber.text(written, for: setting) == plain)
    }

    @Test(arguments: [
        ("retention.ms", "-1"), ("retention.ms", "604800000"), ("retention.ms", "soon"),
        ("retention.ms", "-1d"), ("retention.ms", "d"), ("retention.ms", "1.5h"),
        ("retention.ms", "9223372036854775807d"), ("retention.ms", "7MiB"), ("retention.ms", ""),
        ("retention.bytes", "-1"), ("segment.bytes", "7d"), ("segment.bytes", "1MB"),
        ("compression.type", "zstd"), ("min.insync.replicas", "2d"), ("retention.ms", "6m"),
    ])
    func `everything else is left to the cluster`(setting: String, written: String) {
        #expect(PlainNumber.text(written, for: setting) == written)
    }

    @Test func `a retention in days, hours or seconds needs its unit`() {
        for written in ["7", " 7", "168", "365", "3600", "43200", "86400", "604800", "31536000"] {
            #expect(PlainNumber.doubt(about: written, for: "retention.ms") != nil)
            #expect(PlainNumber.doubt(about: written, for: "segment.ms") == nil)
        }
        #expect(PlainNumber.doubt(about: "3600000", for: "retention.ms") == nil)
        for written in ["-1", "0ms", "1", "100", "1000", "7ms", "7d", "86400000", "604800000"] {
            #expect(PlainNumber.doubt(about: written, for: "retention.ms") == nil)
        }
    }

    @Test(arguments: [
        ("retention.ms", "0ms"), ("log.retention.ms", "0ms"), ("retention.bytes", "0KiB"),
        ("log.retention.bytes", "0KiB"),
    ])
    func `a retention of nothing needs its unit`(setting: String, meant: String) {
        #expect(PlainNumber.doubt(about: "0", for: setting)?.contains(meant) == true)
        #expect(PlainNumber.doubt(about: meant, for: setting) == nil)
        #expect(PlainNumber.text(meant, for: setting) == "0")
    }

    @Test func `other zeros and small sizes need no unit`() {
        #expect(PlainNumber.doubt(about: "0", for: "delete.retention.ms") == nil)
        #expect(PlainNumber.doubt(about: "7", for: "retention.bytes") == nil)
    }
}
