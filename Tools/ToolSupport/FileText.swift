import TLS

extension String {
    /// The text of a file that a person has saved: UTF-8, perhaps with a byte order mark.
    public init(fileText bytes: some Collection<UInt8>) {
        self.init(decoding: ByteOrderMark.removed(from: bytes), as: UTF8.self)
    }
}
