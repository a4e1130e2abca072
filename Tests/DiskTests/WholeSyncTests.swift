import Glibc
import Testing

@testable import Disk

/// Making all of a file system durable by one call, and when that can be trusted.
@Suite struct WholeSyncTests {
    @Test func `bytes and names are durable at once`() throws {
        let files = MemoryFiles()
        let whole = try #require(files.ownFileSystem(of: "/"))
        try files.makeDirectory("/a")
        for name in ["/a/1", "/a/2"] { try files.open(name, .create).write([7], at: 0) }
        try whole.sync()
        try files.open("/a/2", .write).write([8], at: 0)
        files.restart(after: .everythingUnsynced)
        #expect(files.contents(of: "/a/1") == [7])
        #expect(files.contents(of: "/a/2") == [7])
        #expect(throws: DiskError("/", EBADF)) { try whole.sync() }
    }

    @Test func `a failure is told once, to whoever was there before it, and costs the bytes`()
        throws
    {
        let files = MemoryFiles()
        let file = try files.open("/a", .create)
        try files.syncDirectory("/")
        let (first, second) = (files.ownFileSystem(of: "/"), files.ownFileSystem(of: "/"))
        try file.write([7], at: 0)
        files.fail(.syncFileSystem, code: ENOSPC)
        let error = DiskError("/", ENOSPC)
        #expect(throws: error) { try #require(first).sync() }
        #expect(!error.isOutOfRoom && error.isOfWriting)
        try #require(first).sync()
        #expect(throws: DiskError("/", EIO)) { try #require(second).sync() }
        #expect(throws: DiskError.self) { try file.sync() }
        try #require(files.ownFileSystem(of: "/")).sync()
        files.restart(after: .everythingUnsynced)
        #expect(files.contents(of: "/a") != [7])
    }

    @Test func `a failure of the kernel's call is told, and a signal is none`() throws {
        for code in [0, EIO] {
            let kernel = UnwillingKernel()
            let failing = KernelCalls(syncfs: { _ in
                errno = code
                return -1
            })
            let descriptor = open("/", O_RDONLY | O_DIRECTORY)
            try #require(descriptor >= 0)
            let whole = RealFileSystem(
                descriptor: descriptor,
                path: "/",
                calls: code == 0 ? kernel.calls : failing
            )
            guard code != 0 else {
                try whole.sync()
                #expect(kernel.callCount == 2)
                continue
            }
            #expect(throws: DiskError("/", EIO)) { try whole.sync() }
        }
    }

    @Test func `older kernels are not trusted`() {
        for release in ["5.17.0", "5.17", "6.1.0-13-amd64", "10.0"] {
            #expect(WholeSync.tellsFailures(release), "\(release)")
        }
        for release in ["5.16.20", "5.8.0", "4.19.0-26-amd64", "3.99", "6", ""] {
            #expect(!WholeSync.tellsFailures(release), "\(release)")
        }
    }

    private static let mounts = """
        22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw
        30 22 8:16 / /srv/data rw shared:2 master:1 - xfs /dev/sdb rw
        31 22 8:16 /martlet/broker /run/own rw - xfs /dev/sdb rw
        32 22 8:32 /inner /srv/part rw - ext4 /dev/sdc rw
        33 22 8:48 / /srv/two\\040words rw - ext4 /dev/sdd rw
        34 22 0:50 / /srv/data/over rw - overlay overlay rw
        nonsense
        """

    @Test func `the file system of a directory is found, and the way to it`() throws {
        func find(_ path: String) -> MountedFileSystem? {
            MountedFileSystem(holding: path, in: Self.mounts)
        }
        let way = ["/srv/data", "/srv/data/martlet", "/srv/data/martlet/broker"]
        #expect(find("/srv/data")?.way == ["/srv/data"])
        #expect(find("/srv/data/martlet/broker")?.way == way)
        #expect(find("/srv/data/martlet/broker")?.type == "xfs")
        // A part of it that is mounted once more leads to the same place.
        #expect(find("/run/own")?.way == way)
        #expect(find("/srv/data/over/x")?.type == "overlay")
        #expect(find("/srv/database")?.way == ["/", "/srv", "/srv/database"])
        // The rest of it cannot be seen from here.
        #expect(find("/srv/part") == nil)
        #expect(find("/srv/two words")?.way.first == "/")
        #expect(MountedFileSystem(holding: "/srv", in: "") == nil)
    }

    @Test func `a long list of mounts is read`() throws {
        let path = "/tmp/martlet-mounts-\(getpid())"
        defer { unlink(path) }
        let list = String(repeating: Self.mounts, count: 100)
        try RealFiles().open(path, .create).write(Array(list.utf8), at: 0)
        #expect(RealFiles.mounts(path) == list)
    }

    @Test func `a file system is a directory's own if nothing else lies on it`() throws {
        var template = Array("/tmp/martlet-own-XXXXXX".utf8CString)
        try #require(mkdtemp(&template) != nil)
        let root = String(decoding: template.dropLast().map { UInt8($0) }, as: UTF8.self)
        let files = RealFiles()
        let inner = ["\(root)/a/b", "\(root)/a", "\(root)/lost+found", "\(root)/c", root]
        defer { for path in inner { try? files.removeDirectory(path) } }
        for path in inner.dropLast().dropLast().reversed() { try files.makeDirectory(path) }
        let line = "30 22 8:16 / \(root) rw - ext4 /dev/sdb rw"
        let mounted = try #require(MountedFileSystem(holding: "\(root)/a/b", in: line))
        #expect(files.isAlone(on: mounted))
        try files.makeDirectory("\(root)/c")
        #expect(!files.isAlone(on: mounted))
    }
}

extension DiskError {
    fileprivate init(_ path: String, _ code: Int32) { self.init(.syncFileSystem, path, code) }
}
