import Testing

@testable import Model

@Suite struct CoordinatorHashTests {
    @Test(arguments: [
        ("", 0), ("a", 97), ("group", 98_629_247), ("my-consumer-group", 1_513_705_513),
        ("polygenelubricants", Int32.min), ("né", 3_643), ("😀", 1_772_899),
    ])
    func `groups are spread by Java's hash`(text: String, hash: Int32) {
        #expect(javaHash(text) == hash)
        #expect((0..<50).contains(coordinatorPartition(for: text, of: 50)))
    }
}
