import Disk
import Model

// How the files of a write-ahead log are opened, and read one at a time.
extension WALScanner {
    /// Opens the log's files; with `syncs` each is synced first, so that nothing is believed that
    /// only the page cache has.
    ///
    /// - Parameter opened: called with the number of files after each of them.
    static func open(
        _ directory: String,
        _ id: DirectoryID,
        _ files: any FileStore,
        syncs: Bool,
        opened: (Int) -> Void = { _ in }
    ) throws(RaftLogError) -> [File] {
        var found: [File] = []
        let names = try reading { () throws(DiskError) in try files.list(directory) }
        for name in names where name.hasSuffix(".wal") {
            let path = "\(directory)/\(name)"
            let (handle, size) = try reading { () throws(DiskError) in
                let handle = try files.open(path, syncs ? .write : .read)
                if syncs { try handle.sync() }
                return (handle, try handle.size())
            }
            var file = File(file: handle, sequence: 0, bytes: size)
            file.sequence = try file.findSequence(id)
            if name.hasPrefix(WALFiles.damagedPrefix) { file.isDamaged = true }
            found.append(file)
            opened(found.count)
        }
        return found
    }
}

extension WALScanner.File {
    /// Bytes of the file; nil where the disk cannot give them back, asked twice.
    ///
    /// That is no error: the rest of the log may be readable.
    mutating func read(_ count: Int, at position: UInt64) throws(RaftLogError) -> [UInt8]? {
        for _ in 1...2 {
            do throws(DiskError) { return try file.read(count, at: position) } catch {
                guard error.isUnreadable else { throw .disk(error) }
            }
        }
        isDamaged = true
        return nil
    }

    /// Which file of the log this is; 0 for one that was never used.
    fileprivate mutating func findSequence(_ id: DirectoryID) throws(RaftLogError) -> UInt64 {
        let first = UInt64(WALFormat.blockBytes)
        let block = try read(WALFormat.blockBytes, at: 0)
        let known = try block.flatMap { block throws(RaftLogError) in
            try WALFormat.fileSequence(in: block, id, path: file.path)
        }
        if let known {
            // If the disk has lost the write of the header, that is still the one from the file's
            // former use. Then the first frame has the newer number.
            return max(known, try probe(first, id) ?? 0)
        }
        // Without a header all blocks are tried: any frame may be left from a former use.
        var newest: UInt64 = 0
        for position in stride(from: first, to: bytes, by: WALFormat.blockBytes) {
            newest = max(newest, try probe(position, id) ?? 0)
        }
        return newest
    }

    /// The sequence that a frame says its file has; nil if no frame verifies there.
    private mutating func probe(
        _ position: UInt64,
        _ id: DirectoryID
    ) throws(RaftLogError) -> UInt64? {
        guard position < bytes, let block = try read(WALFormat.frameHeaderBytes, at: position),
            let header = block.withUnsafeBytes({ FrameHeader($0, left: bytes - position) })
        else { return nil }
        var candidate = self
        candidate.sequence = header.file
        return try candidate.head(position, id) == nil ? nil : header.file
    }

    /// A frame whose header and records verify.
    mutating func head(
        _ position: UInt64,
        _ id: DirectoryID
    ) throws(RaftLogError) -> (header: FrameHeader, bytes: [UInt8])? {
        guard position < bytes, let first = try read(WALFormat.frameHeaderBytes, at: position)
        else { return nil }
        let header = first.withUnsafeBytes { FrameHeader($0, left: bytes - position) }
        guard let header, header.file == sequence else { return nil }
        return try verified(header, at: position, id).map { (header, $0) }
    }

    /// The bytes of a frame's header and records; nil unless they verify.
    mutating func verified(
        _ header: FrameHeader,
        at position: UInt64,
        _ id: DirectoryID
    ) throws(RaftLogError) -> [UInt8]? {
        let length = WALFormat.frameHeaderBytes + header.recordBytes
        guard position + UInt64(length) <= bytes, let head = try read(length, at: position),
            head.count == length
        else { return nil }
        let seed = WALFormat.seed(id, file: sequence, position: position)
        let isRight = head.withUnsafeBytes { all in
            let own = Checksum.crc(UnsafeRawBufferPointer(rebasing: all[..<60]), seed: seed)
            let records = UnsafeRawBufferPointer(rebasing: all[WALFormat.frameHeaderBytes...])
            let stored = all.loadUnaligned(fromByteOffset: 60, as: UInt32.self)
            return Checksum.crc(records, seed: own) == UInt32(littleEndian: stored)
        }
        return isRight ? head : nil
    }
}
