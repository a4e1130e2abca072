import Model
import Testing

@Suite("Binary search")
struct BinarySearchTests {
    @Test func `it finds what a linear search finds, also in slices`() {
        let all = [1, 2, 2, 2, 4, 5, 5]
        for start in 0...all.count {
            for end in start...all.count {
                let slice = all[start..<end]
                for wanted in 0...6 {
                    let found = slice.firstPosition { $0 >= wanted }
                    let expected = slice.firstIndex { $0 >= wanted } ?? end
                    #expect(found == expected)
                }
            }
        }
    }
}
