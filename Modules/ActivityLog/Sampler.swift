/// A limited number of names that have series: of too many, the busy ones.
///
/// A name stays until another one is twice as busy, so that its series have no holes.
struct BusiestNames<Name: Hashable & Sendable>: Sendable {
    let countMax: Int
    /// In the order in which they came.
    private(set) var names: [Name] = []
    /// How busy each was, on average over some minutes.
    private var weights: [Name: Double] = [:]

    init(countMax: Int) { self.countMax = countMax }

    /// Takes all names that there are now; `weight` says how busy one has been since the last call.
    mutating func follow<Value>(_ all: [Name: Value], weight: (Name, Value) -> Double) {
        for name in names {
            weights[name] = all[name].map { (weights[name] ?? 0) * 0.99 + weight(name, $0) * 0.01 }
        }
        names.removeAll { weights[$0] == nil }
        guard all.count > names.count else { return }
        var weakest = weights.min { $0.value < $1.value }
        for (name, value) in all {
            let own = weight(name, value)
            let isFull = names.count >= countMax
            guard !isFull || own > 2 * (weakest?.value ?? 0), weights[name] == nil else { continue }
            if isFull, let leaving = weakest?.key {
                weights[leaving] = nil
                names.removeAll { $0 == leaving }
            }
            names.append(name)
            weights[name] = own
            if names.count >= countMax { weakest = weights.min { $0.value < $1.value } }
        }
    }
}

/// Makes samples of a broker's notes: one of each look, and one of each minute.
struct Sampler: Sendable {
    /// How many topics have series.
    static let topicsMax = 100
    /// How many pairs of a group and a topic have series.
    static let readersMax = 50
    /// How many partitions have a series of their ends, and how many one of a group's offsets.
    static let partitionsMax = 150

    /// What has come together in some time.
    private struct Sums {
        var seconds = 0.0
        var broker = Traffic()
        var topics: [String: Traffic] = [:]
        var latencies = Latencies()
    }

    private var topics = BusiestNames<String>(countMax: topicsMax)
    private var readers = BusiestNames<ActivityNotes.Reader>(countMax: readersMax)
    /// The sums of committed offsets at the last look.
    private var committed: [ActivityNotes.Reader: OffsetNotes] = [:]
    private var minute: (number: Int64, sums: Sums)?
    private var ids: [SeriesName: UInt64] = [:]

    /// Takes a look's notes.
    ///
    /// - Parameters:
    ///   - time: milliseconds since 1970.
    ///   - seconds: since the last look.
    /// - Returns: the look's sample, and that of the minute if one has ended.
    mutating func take(
        _ notes: ActivityNotes,
        at time: Int64,
        after seconds: Double
    ) -> (look: Sample, minute: Sample?) {
        topics.follow(notes.topics) { Double($1.traffic.bytesIn) + Double($1.traffic.bytesOut) }
        readers.follow(notes.commits) { [committed] reader, offsets in
            max(0, Double(offsets.sum &- (committed[reader] ?? offsets).sum))
        }
        committed = notes.commits
        if ids.count > 4 * Sample.rowsMax { ids = [:] }

        let number = time / Resolution.minutes.step
        var (look, sums) = (Sums(), minute?.sums ?? Sums())
        add(notes, seconds, to: &look)
        add(notes, seconds, to: &sums)
        let hasEnded = minute.map { $0.number != number } ?? false
        minute = (number, hasEnded ? Sums() : sums)
        return (
            sample(time / Resolution.seconds.step, look, notes),
            hasEnded ? sample(number, sums, notes) : nil
        )
    }

    private func add(_ notes: ActivityNotes, _ seconds: Double, to sums: inout Sums) {
        sums.seconds += seconds
        sums.latencies.add(notes.latencies)
        for topic in notes.topics.values { sums.broker.add(topic.traffic) }
        for name in topics.names {
            sums.topics[name, default: Traffic()].add(notes.topics[name]?.traffic ?? Traffic())
        }
    }

    private mutating func sample(_ number: Int64, _ sums: Sums, _ notes: ActivityNotes) -> Sample {
        var values = notes.levels.map { (SeriesName($0.key), $0.value) }
        func add(_ traffic: Traffic, of topic: String) {
            values += traffic.rates(over: sums.seconds).map { (SeriesName($0, topic: topic), $1) }
        }
        func add(_ offsets: OffsetNotes, _ topic: String, _ group: String, room: inout Int) {
            values.append((SeriesName(.offset, topic: topic, group: group), Double(offsets.sum)))
            values.append(
                (SeriesName(.partitions, topic: topic, group: group), Double(offsets.count))
            )
            guard offsets.single.count <= room else { return }
            room -= offsets.single.count
            values += offsets.single.map {
                (SeriesName(.offset, topic: topic, group: group, partition: $0), Double($1))
            }
        }
        add(sums.broker, of: "")
        for (measure, share) in [(Measure.latencyMedian, 0.5), (.latencyP99, 0.99)] {
            guard let time = sums.latencies.milliseconds(of: share) else { continue }
            values.append((SeriesName(measure), time))
        }
        var room = Self.partitionsMax
        for name in topics.names {
            guard let topic = notes.topics[name] else { continue }
            add(sums.topics[name] ?? Traffic(), of: name)
            values.append((SeriesName(.logBytes, topic: name), Double(topic.bytes)))
            add(topic.ends, name, "", room: &room)
        }
        room = Self.partitionsMax
        for reader in readers.names {
            add(notes.commits[reader] ?? OffsetNotes(), reader.topic, reader.group, room: &room)
        }
        return Sample(number: number, rows: values.map { Sample.Row(id: id(of: $0), value: $1) })
    }

    private mutating func id(of name: SeriesName) -> UInt64 {
        if let known = ids[name] { return known }
        let id = name.id
        ids[name] = id
        return id
    }
}

extension Traffic {
    /// How much that is in a second.
    func rates(over seconds: Double) -> [(Measure, Double)] {
        [(.recordsIn, recordsIn), (.bytesIn, bytesIn), (.bytesOut, bytesOut)].map {
            ($0, Double($1) / max(seconds, 0.001))
        }
    }
}
