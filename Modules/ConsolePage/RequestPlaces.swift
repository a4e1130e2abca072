import Security

/// Counts the requests that are worked on, so that one visitor cannot keep the others out.
struct RequestPlaces {
    /// For whom a request counts.
    enum Holder: Equatable {
        /// As a text, not as bytes: a login takes every way to write a user's name.
        case user(String)
        /// Where the console knows no name.
        case address(IPAddressBits)
    }

    /// So many places are for whoever comes first.
    static let openCount = 16
    /// The others are for those who have fewer than this; a page asks for so many things at once.
    static let share = 4
    static let countMax = 32

    private var holders: [Holder] = []

    /// Takes a place; false if there is none for this holder.
    mutating func take(for holder: Holder) -> Bool {
        let own = holders.count { $0 == holder }
        let limit = own < Self.share ? Self.countMax : Self.openCount
        guard holders.count < limit else { return false }
        holders.append(holder)
        return true
    }

    mutating func release(of holder: Holder) {
        if let place = holders.firstIndex(of: holder) { holders.remove(at: place) }
    }
}
