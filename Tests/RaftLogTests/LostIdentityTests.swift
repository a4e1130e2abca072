import Disk
import Model
import Testing

@testable import RaftLog

@Suite struct LostIdentityTests {
    /// A broker keeps further files, a controller has nothing but its log.
    @Test(arguments: ["broker.json", "partitions/one"])
    func `a directory that has lost its identity is told so`(other: String) throws {
        let (files, id) = (MemoryFiles(), DirectoryID(UniqueID(high: 1, low: 1)))
        try files.makeDirectory("/data")
        _ = try DataDirectory.create("/data", id, nil, files)
        try files.replace(other, in: "/data", with: [1])
        let path = "/data/directory_id"
        try files.remove(path)
        #expect(throws: RaftLogError.damaged(path: path, reason: "the file is missing")) {
            try DataDirectory.create("/data", id, nil, files)
        }
    }
}
