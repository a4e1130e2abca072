extension Duration {
    /// The whole milliseconds, as a key that ends in `_ms` has them.
    ///
    /// Daemons of different releases are compared by this text: never change it.
    package var millisecondsText: String {
        let (seconds, attoseconds) = components
        let rest: Int64 = attoseconds / 1_000_000_000_000_000
        return "\(seconds * 1_000 + rest)"
    }
}
