import Testing

@testable import ToolSupport

/// 2025-12-21T18:04:54.007Z.
private let now: Int64 = 1_766_340_294_007

/// Times as people write them.
@Suite struct TimeTextTests {
    @Test(
        arguments: [
            ("@2025-12-21T18:04:54Z", 1_766_340_294_000), ("@2025-12-21T18:04Z", 1_766_340_240_000),
            ("@2025-12-21 20:04:54.007+02:00", now), ("@2025-12-21T12:34:54.5-05:30", now + 493),
            ("@1766340294007", now), ("@0", 0), ("-5m", now - 300_000), ("-90s", now - 90_000),
            ("-2h", now - 7_200_000), ("-1d", now - 86_400_000), ("-2w", now - 1_209_600_000),
            ("-5min", now - 300_000),
        ] as [(String, Int64)]
    )
    func `a time is read`(text: String, milliseconds: Int64) {
        #expect(TimeText.milliseconds(text, now: now) == milliseconds)
    }

    @Test func `a date without a zone is this machine's`() throws {
        let day = try #require(TimeText.milliseconds("@2025-12-21", now: 0))
        let noon = try #require(TimeText.milliseconds("@2025-12-21T12:00", now: 0))
        #expect(noon - day == 43_200_000)
        // No zone is further from Greenwich.
        #expect(abs(noon - 1_766_318_400_000) <= 14 * 3_600_000)
    }

    @Test func `an hour that comes twice is the first one`() {
        // At 0 the clocks are put back from 03:00 to 02:00.
        func autumn(_ seconds: Int) -> Int { seconds < 0 ? 7_200 : 3_600 }
        let moments = [-1_800, 0, 1_800, 3_599, 3_600]
        let firsts = moments.map { TimeText.firstOccurrence(of: $0, ahead: autumn) }
        #expect(firsts == [-1_800, -3_600, -1_800, -1, 3_600])
        func spring(_ seconds: Int) -> Int { seconds < 0 ? 3_600 : 7_200 }
        let same = moments.map { TimeText.firstOccurrence(of: $0, ahead: spring) }
        #expect(same == moments)
    }

    @Test(
        arguments: [
            "", "@", "-", "-5", "-m", "--5m", "-5y", "5m", "2025-12-21", "@2025-02-31",
            "@2025-13-01",
            "@2025-12-21T25:00", "@2025-12-21T10:60", "@1969-01-01T00:00Z", "@99999999999999999999",
            "-99999999999999999999s", "-9223372036854775807w", "-9999w", "@2025-12-21T10:00+2",
            "@-5", "@1766340294", "@2025-12-21T10:00+02:90", "@2025-12-21T10:00-25:00",
            "@1766340294007000", "@1766340294007000000",
            "@20251221", "@202512211804", "@20251221180454",
        ]
    )
    func `what is no time is none`(text: String) {
        #expect(TimeText.milliseconds(text, now: now) == nil)
    }

    @Test func `tomorrow is not far ahead, but next week is`() {
        #expect(TimeText.isFarAhead("@2025-12-28", now: now))
        for text in ["@2025-12-22T18:00Z", "@2025-12-14", "-7d", "end", "9999999999999"] {
            #expect(!TimeText.isFarAhead(text, now: now))
        }
    }

    @Test func `journalctl gets seconds for a date, and its own words as they are`() {
        #expect(JournalSource.journalTime("@2025-12-21T18:04:54Z") == "@1766340294")
        for text in ["-1d", "yesterday", "@1766340294", "2025-12-21 10:00"] {
            #expect(JournalSource.journalTime(text) == text)
        }
    }

    @Test func `a date without dashes is told from other numbers`() {
        #expect(TimeText.withDashes("20251221") == "@2025-12-21")
        #expect(TimeText.withDashes("2025122118") == "@2025-12-21T18:00")
        #expect(TimeText.withDashes("202512211804") == "@2025-12-21T18:04")
        #expect(TimeText.withDashes("20251221180454") == "@2025-12-21T18:04:54")
        for text in ["20000000", "20250231", "202512211", "2025122125", "19991231", "latest"] {
            #expect(TimeText.withDashes(text) == nil, "\(text)")
        }
    }
}
