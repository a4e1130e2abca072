/// A name that a client has chosen, as a key: it is hashed and compared by its bytes.
struct NameKey: Hashable {
    let text: String

    static func == (one: NameKey, other: NameKey) -> Bool { one.text.hasBytes(of: other.text) }

    func hash(into hasher: inout Hasher) {
        var text = text
        text.withUTF8 { hasher.combine(bytes: UnsafeRawBufferPointer($0)) }
    }
}

/// A dictionary by names that clients choose, which hashes and compares their bytes.
///
/// A dictionary with `String` keys normalizes a name that is not ASCII for each look-up. A client
/// can choose one for which that takes 20 microseconds, and a request may look it up for each of
/// its partitions.
struct NameTable<Value> {
    private var entries: [NameKey: Value] = [:]

    init() {}

    var count: Int { entries.count }

    var isEmpty: Bool { entries.isEmpty }

    /// The names, in no order.
    var keys: [String] { entries.keys.map(\.text) }

    /// In the order of `keys`.
    var values: some Collection<Value> { entries.values }

    // Both subscripts change a value in place: a copy of a group's offsets would take long.
    subscript(name: String) -> Value? {
        get { entries[NameKey(text: name)] }
        _modify { yield &entries[NameKey(text: name)] }
    }

    subscript(name: String, default make: @autoclosure () -> Value) -> Value {
        get { entries[NameKey(text: name), default: make()] }
        _modify { yield &entries[NameKey(text: name), default: make()] }
    }

    mutating func updateValue(_ value: Value, forKey name: String) -> Value? {
        entries.updateValue(value, forKey: NameKey(text: name))
    }

    mutating func removeValue(forKey name: String) -> Value? {
        entries.removeValue(forKey: NameKey(text: name))
    }

    mutating func shrinkIfSparse() { entries.shrinkIfSparse() }

    /// The names of some entries, in the order of their bytes.
    func sortedKeys(where isWanted: (String, Value) -> Bool) -> [String] {
        var names: [String] = []
        for (name, value) in entries where isWanted(name.text, value) { names.append(name.text) }
        return names.sortedByBytes()
    }

    func mapValues<Other>(_ transform: (Value) -> Other) -> NameTable<Other> {
        var other = NameTable<Other>()
        for (name, value) in self { other[name] = transform(value) }
        return other
    }
}

extension NameTable: Sequence {
    func makeIterator() -> some IteratorProtocol<(key: String, value: Value)> {
        entries.lazy.map { (key: $0.key.text, value: $0.value) }.makeIterator()
    }

    /// The entries in the order of their names' bytes.
    func sortedByKeyBytes() -> [(key: String, value: Value)] {
        sorted { $0.key.hasBytes(before: $1.key) }
    }
}

extension NameTable: Equatable where Value: Equatable {}
extension NameTable: Sendable where Value: Sendable {}
