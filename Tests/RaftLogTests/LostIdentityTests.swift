import Disk
import Model
import Testing

@testable import RaftLog

@Suite struct LostIdentityTests {
    @Test func `a directory that has lost its identity is not called somebody else's`() throws {
        let (files, id) = (MemoryFiles(), DirectoryID(UniqueID(high: 1, low: 1)))
        try files.makeDirectory("/data")
        _ = try DataDirectory.create("/data", id, nil, files)
        try files.replace("broker.json", in: "/data", with: [1])
        let path = "/data/directory_id"
        try files.remove(path)
        #expect(throws: RaftLogError.damaged(path: path, reason: "the file is missing")) {
            try DataDirectory.create("/data", id, nil, files)
        }
    }
}
