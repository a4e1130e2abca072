extension RandomAccessCollection where Index == Int {
    /// Binary search for the first element that passes a test; `endIndex` if none does.
    ///
    /// All elements behind that one must pass, too.
    @inlinable
    public func firstPosition(where passes: (Element) -> Bool) -> Int {
        var (low, high) = (startIndex, endIndex)
        while low < high {
            let middle = low + (high - low) / 2
            if passes(self[middle]) { high = middle } else { low = middle + 1 }
        }
        return low
    }
}
