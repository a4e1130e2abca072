extension Dictionary {
    /// Gives memory back if most entries have gone, which a dictionary never does by itself.
    ///
    /// Limits count entries, so tables must not be much larger than those.
    mutating func shrinkIfSparse() {
        guard capacity > 16, count * 4 < capacity else { return }
        var smaller = Self(minimumCapacity: count)
        for (key, value) in self { smaller[key] = value }
        self = smaller
    }
}

extension Set {
    /// Gives memory back if most elements have gone.
    mutating func shrinkIfSparse() {
        if capacity > 16, count * 4 < capacity { self = Set(Array(self)) }
    }
}

extension Array {
    /// Gives memory back if most elements have gone.
    mutating func shrinkIfSparse() {
        if capacity > 16, count * 4 < capacity { self = map { $0 } }
    }
}
