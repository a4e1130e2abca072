extension Int64 {
    /// A time, size or count from a broker's answer, cut so that sums and other units fit.
    ///
    /// - Range: -1, which means unknown, to 2^50: a petabyte, or the year 37,000 in milliseconds.
    init(answered number: Int64) { self = Swift.min(Swift.max(number, -1), 1 << 50) }
}

extension Sequence<Int64> {
    /// The sum of lags, or the largest number if it does not fit: offsets can be that large.
    ///
    /// A negative lag counts as 0.
    public var totalLag: Int64 { reduce(0) { $0 + Swift.min(Swift.max($1, 0), .max - $0) } }
}
