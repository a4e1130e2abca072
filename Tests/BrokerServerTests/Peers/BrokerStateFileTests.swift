import Disk
import Model
import Testing

@testable import BrokerServer

@Suite struct BrokerStateFileTests {
    private let files = MemoryFiles()
    private let path = "/state/broker.json"

    @Test func `no changed bit gives another state`() async throws {
        let executor = ThreadExecutor(name: "state")
        let file = try BrokerStateFile.ofFirstBroker(in: files, on: executor)
        try await file.save(ClusterID(UniqueID(high: 9, low: 9)))
        executor.stop()
        let whole = try BrokerStateFile.read(directory: "/state", files: files)
        #expect(whole?.clusterID != nil)
        let bytes = try #require(files.contents(of: path))
        for bit in 0..<bytes.count * 8 {
            var changed = bytes
            changed[bit / 8] ^= UInt8(1) << UInt8(bit % 8)
            files.replaceContents(of: path, with: changed)
            let found = try? BrokerStateFile.read(directory: "/state", files: files)
            #expect(found == nil || found == whole, "bit \(bit)")
        }
    }

    @Test func `the file for the next write is made before inodes can run out`() async throws {
        let executor = ThreadExecutor(name: "state")
        defer { executor.stop() }
        let file = try BrokerStateFile.ofFirstBroker(in: files, on: executor)
        #expect(try files.list("/state").isEmpty)
        for epoch: ControllerEpoch in [1, 2] {
            try await file.save(epoch)
            #expect(files.contents(of: "\(path).new") == [])
        }
        // No file can be made now: another program takes every inode at once.
        files.fail(.open, path: "\(path).new", code: 28)
        try await file.save(ControllerEpoch(3))
        #expect(try files.list("/state") == ["broker.json"])
        let restarted = try BrokerStateFile.ofFirstBroker(in: files, on: executor)
        #expect(restarted.controllerEpoch == 3)
        #expect(files.contents(of: "\(path).new") == [])
    }

    @Test func `a prepared file that cannot be opened is made anew`() async throws {
        let executor = ThreadExecutor(name: "state")
        defer { executor.stop() }
        let file = try BrokerStateFile.ofFirstBroker(in: files, on: executor)
        try await file.save(ControllerEpoch(1))
        // In memory, only the opening of a new file can fail.
        try files.remove("\(path).new")
        files.fail(.open, path: "\(path).new", code: 13)
        try await file.save(ControllerEpoch(2))
        #expect(try BrokerStateFile.ofFirstBroker(in: files, on: executor).controllerEpoch == 2)
    }

    @Test func `a file without a checksum is read`() throws {
        try files.makeDirectory("/state")
        let text = #"{"broker_id":1,"controller_epoch":7,"format_version":1}"#
        try files.replace("broker.json", in: "/state", with: Array(text.utf8))
        let found = try BrokerStateFile.read(directory: "/state", files: files)
        #expect(found?.controllerEpoch == 7)
    }
}
