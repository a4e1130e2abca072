extension DaemonSettings {
    /// A sentence for each data directory or rack in which a template has left a variable.
    ///
    /// These work all the same, but with data on another disk, or with all brokers in one rack.
    public var templateRemains: [String] {
        let broker = self as? BrokerSettings
        var values = (broker?.dataDirectories ?? [dataDirectory]).map { ("the data directory", $0) }
        if let rack = broker?.rack { values.append(("rack", rack)) }
        return values.compactMap { what, value -> String? in
            let pairs = zip(value, value.dropFirst())
            guard pairs.contains(where: { ($0 == "$" || $0 == "{") && $1 == "{" }) else {
                return nil
            }
            return "\(what) is \"\(value)\", but variables of templates are not replaced here"
        }
    }
}
