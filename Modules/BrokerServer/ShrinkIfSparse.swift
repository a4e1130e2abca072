import DequeModule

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

extension Deque {
    /// Removes the first elements, and gives memory back, which a deque never does by itself.
    ///
    /// Nor does it tell its capacity. So it is copied when its count falls below a power of two,
    /// however small the steps are.
    mutating func removeFirstAndShrink(_ number: Int) {
        // Else it would be copied while a state that shares it is saved.
        guard number > 0 else { return }
        let before = count
        removeFirst(number)
        if count.leadingZeroBitCount > before.leadingZeroBitCount { self = Deque(Array(self)) }
    }
}
