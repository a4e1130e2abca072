import Foundation
import RecordBatch
import Settings
import Synchronization
import Systemd

@testable import Activator
@testable import KafkaClient

/// A message at an offset of `jobs-0`.
func message(
    _ offset: Int64,
    ticket: UInt64? = nil,
    key: [UInt8]? = nil,
    value: [UInt8]? = [],
    headers: [Record.Header] = [],
    excess: RecordLimits.Excess? = nil
) -> SharedRecord {
    SharedRecord(
        ticket: ticket ?? UInt64(offset),
        partition: PartitionName("jobs", 0),
        record: FetchedRecord(
            offset: offset,
            timestamp: 9,
            key: key,
            value: value,
            packedHeaders: PackedHeaders(headers)
        ),
        deliveryCount: 2,
        excess: excess
    )
}

/// A new, empty folder.
func makeFolder() throws -> String {
    let folder = FileManager.default.temporaryDirectory.appendingPathComponent("\(UUID())")
    try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
    return folder.path
}

/// Reads settings from a file of this name.
func settings(_ text: String, file: String = "job.yaml") throws -> ActivatorSettings {
    let folder = try makeFolder()
    defer { try? FileManager.default.removeItem(atPath: folder) }
    try text.write(toFile: "\(folder)/\(file)", atomically: false, encoding: .utf8)
    return try .load(path: "\(folder)/\(file)")
}

/// The broker and systemd, as the test plays them.
final class World: MessageSource, UnitManager {
    struct State {
        var requested = 0
        var outcomes: [UInt64: Acknowledgement] = [:]
        var started: [String] = []
        var stopped: Set<String> = []
        var running: [String: CheckedContinuation<UnitEnd, Never>] = [:]
    }

    let state = Mutex(State())

    func request(_ count: Int) { state.withLock { $0.requested += count } }

    func stopFetching() {}

    func acknowledge(_ tickets: [UInt64], as outcome: Acknowledgement) {
        state.withLock { for ticket in tickets { $0.outcomes[ticket] = outcome } }
    }

    func run(_ unit: String) async -> UnitEnd {
        await withCheckedContinuation { continuation in
            state.withLock { state in
                precondition(state.running[unit] == nil, "\(unit) runs twice at a time")
                state.started.append(unit)
                state.running[unit] = continuation
            }
        }
    }

    func stop(_ unit: String) { state.withLock { _ = $0.stopped.insert(unit) } }

    /// Ends the unit of an offset, once it runs.
    func end(_ offset: Int, _ result: String, _ process: UnitEnd.Process) async throws {
        let unit = "job@jobs-0-\(offset).service"
        try await wait { $0.running[unit] != nil }
        state.withLock { $0.running.removeValue(forKey: unit) }?
            .resume(returning: UnitEnd(result: result, process: process))
    }

    func wait(_ holds: (State) -> Bool) async throws {
        while !state.withLock({ holds($0) }) { try await Task.sleep(for: .milliseconds(2)) }
    }
}
