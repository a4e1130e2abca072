import Glibc

/// How many seeds, inputs or places a test tries.
public enum TestSize {
    /// Whether this is the plain `Tools/check`, which sets `MARTLET_QUICK=1`.
    public static let isQuick = number("MARTLET_QUICK") == 1
    /// Whether this is `Tools/check --all`, which sets `MARTLET_ALL=1`.
    public static let isAll = number("MARTLET_ALL") == 1

    /// The value for this run; CI and a plain `swift test` get `usual`.
    public static func pick<Value>(quick: Value, usual: Value, all: Value) -> Value {
        if isAll { return all }
        return isQuick ? quick : usual
    }

    /// The number in a variable of the environment; nil if there is none.
    public static func number(_ name: String) -> UInt64? {
        getenv(name).flatMap { UInt64(String(cString: $0)) }
    }
}
