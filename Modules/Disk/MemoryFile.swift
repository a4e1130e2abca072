import Glibc
import Synchronization

/// An open file of a file system in memory.
final class MemoryFile: OpenFile {
    let path: String
    private let files: MemoryFiles
    private let inode: Int
    private let life: Int
    /// Of how many failed syncs this open file was told.
    private let toldFailures: Atomic<Int>

    /// - Parameter failures: how many syncs of the file have failed before it was opened.
    init(files: MemoryFiles, path: String, inode: Int, life: Int, failures: Int = 0) {
        toldFailures = Atomic(failures)
        self.files = files
        self.path = path
        self.inode = inode
        self.life = life
    }

    var isDisplaced: Bool { files.leadsElsewhere(path, than: .file(inode), life: life) }

    func size() throws(DiskError) -> UInt64 {
        try access(.size) { (inode, state) throws(DiskError) in
            try state.checkRead(path, .size)
            return UInt64(inode.current.count)
        }
    }

    func read(
        into buffer: UnsafeMutableRawBufferPointer,
        at position: UInt64
    ) throws(DiskError) -> Int {
        try access(.read) { (inode, state) throws(DiskError) in
            try state.checkRead(path)
            let start = Int(clamping: position)
            if inode.isUnreadable(buffer.count, at: start) { throw DiskError(.read, path, EIO) }
            let count = inode.read(into: buffer, at: start)
            if let wrong = state.wrongInCache[path], wrong >= start, wrong - start < count {
                buffer[wrong - start] ^= 1
            }
            state.bytesRead += count
            return count
        }
    }

    func readAhead(_ count: Int, at position: UInt64) {
        files.noteReadAhead("\(path) \(position)+\(count)")
    }

    func forgetCached(_ count: Int, at position: UInt64) {
        try? files.withState { (state) throws(DiskError) -> Void in state.wrongInCache[path] = nil }
    }

    func write(_ parts: [UnsafeRawBufferPointer], at position: UInt64) throws(DiskError) {
        let count = parts.reduce(0) { $0 + $1.count }
        do throws(DiskError) { try takeRoom(upTo: Int(position) + count, .write) } catch {
            // The part that fits is written all the same.
            try access(.write) { (inode, state) throws(DiskError) in
                let end = inode.current.count + state.bytesFree(besides: inode.current.count)
                let fitting = min(count, max(0, end - Int(position)))
                if fitting > 0 { inode.write(Self.prefix(parts, fitting), at: Int(position)) }
            }
            throw error
        }
        let torn = { (inode: inout MemoryInode, random: inout MemoryRandom) in
            // The call in which the power fails may have written any part of its bytes.
            inode.write(Self.prefix(parts, random.below(count + 1)), at: Int(position))
        }
        try change(.write, "write \(path) \(position)+\(count)", wounded: torn) {
            (inode, state) throws(DiskError) in
            let range = Int(position)..<Int(position) + count
            if let end = inode.obstacle(toWriting: range) {
                // What lies before the block that cannot be read is written.
                if end > range.lowerBound {
                    let whole = Self.prefix(parts, end - range.lowerBound)
                    inode.write(whole, at: range.lowerBound)
                }
                throw DiskError(.write, path, EIO)
            }
            if let betrayal = state.takeBetrayal(path) {
                let bytes = parts.reduce(into: [UInt8]()) { $0 += Array($1) }
                inode.lose(range, bytes, strays: betrayal.strays, waits: betrayal.waits)
            }
            inode.write(parts, at: Int(position))
        }
    }

    func writeOut(from start: UInt64, to end: UInt64?) {
        files.noteWriteOut("\(path) \(start)..<\(end.map { "\($0)" } ?? "")")
    }

    func allocate(from start: UInt64, to end: UInt64) throws(DiskError) {
        try takeRoom(upTo: Int(end), .allocate)
        try change(.allocate, "allocate \(path) \(start)..<\(end)") {
            (bytes, _) throws(DiskError) in
            let size = max(Int(end), bytes.current.count)
            if bytes.obstacle(toResizing: size) != nil { throw DiskError(.allocate, path, EIO) }
            bytes.allocate(to: Int(end))
        }
    }

    func sync() throws(DiskError) {
        let dropped = { (inode: inout MemoryInode, _: inout MemoryRandom) in
            inode.failSync()
            self.toldFailures.store(inode.failedSyncs, ordering: .relaxed)
        }
        try change(.sync, "sync \(path)", wounded: dropped) {
            (inode, state) throws(DiskError) in
            let told = toldFailures.exchange(inode.failedSyncs, ordering: .relaxed)
            guard told == inode.failedSyncs else { throw DiskError(.sync, path, EIO) }
            if state.unheardFailures.remove(path) != nil { throw DiskError(.sync, path, EIO) }
            if let lost = inode.sync() { state.lose(lost, of: path, &inode) }
        }
    }

    func truncate(to size: UInt64) throws(DiskError) {
        try takeRoom(upTo: Int(size), .truncate)
        try change(.truncate, "truncate \(path) \(size)") { (bytes, _) throws(DiskError) in
            if bytes.obstacle(toResizing: Int(size)) != nil {
                throw DiskError(.truncate, path, EIO)
            }
            bytes.truncate(to: Int(size))
        }
    }

    /// Fails when the disk is too full for the file to reach so far.
    private func takeRoom(upTo end: Int, _ operation: DiskError.Operation) throws(DiskError) {
        guard files.isLimited else { return }
        try access(operation) { (inode, state) throws(DiskError) in
            let size = inode.current.count
            guard end > size else { return }
            try state.takeRoom(end - size, held: size, operation, path)
        }
    }

    private func access<Value>(
        _ operation: DiskError.Operation,
        _ body: (inout MemoryInode, inout MemoryFiles.State) throws(DiskError) -> Value
    ) throws(DiskError) -> Value {
        try files.withState { state throws(DiskError) in
            try state.check(operation, path)
            guard state.life == life, var bytes = state.inodes[inode] else {
                throw DiskError(operation, path, EBADF)
            }
            // Taken out and put back, so that the arrays inside are never copied.
            state.inodes[inode] = MemoryInode()
            defer { state.inodes[inode] = bytes }
            return try body(&bytes, &state)
        }
    }

    private func change(
        _ operation: DiskError.Operation,
        _ line: @autoclosure () -> String,
        wounded: ((inout MemoryInode, inout MemoryRandom) -> Void)? = nil,
        _ body: (inout MemoryInode, inout MemoryFiles.State) throws(DiskError) -> Void
    ) throws(DiskError) {
        try files.pause(operation, path)
        try access(operation) { (bytes, state) throws(DiskError) in
            do throws(DiskError) { try state.change(operation, path, line()) } catch {
                // A failed sync drops dirty pages; when the machine dies, the loss decides.
                if operation != .sync || !state.isDead { wounded?(&bytes, &state.random) }
                throw error
            }
            try body(&bytes, &state)
        }
    }

    private static func prefix(
        _ parts: [UnsafeRawBufferPointer],
        _ count: Int
    ) -> [UnsafeRawBufferPointer] {
        var left = count
        var result: [UnsafeRawBufferPointer] = []
        for part in parts where left > 0 {
            result.append(UnsafeRawBufferPointer(rebasing: part.prefix(left)))
            left -= min(left, part.count)
        }
        return result
    }
}
