import CSystemd

/// What a daemon sets for its whole process before it does anything else.
public enum ProcessTuning {
    /// Keeps large buffers inside the heap instead of mapping and unmapping each one.
    ///
    /// Without it, glibc maps every buffer of a mebibyte afresh and the page faults cost more than
    /// half of the throughput. The price: resident memory keeps its high-water mark. So buffers
    /// from 4 MiB on, which are rare, are still mapped: their memory is given back at once.
    ///
    /// Small blocks are joined with their neighbours as soon as they are free. Otherwise glibc
    /// visits all of them once more before each large buffer, when they have left the caches.
    ///
    /// - Returns: false when the C library refuses a value; the daemon works, only slower.
    public static func tuneAllocator() -> Bool {
        mallopt(M_MMAP_THRESHOLD, 4 << 20) == 1
            && mallopt(M_TRIM_THRESHOLD, Int32.max) == 1
            && mallopt(M_TOP_PAD, 64 << 20) == 1
            && mallopt(M_MXFAST, 0) == 1
    }

    /// Gives back the memory that nobody uses at this moment.
    ///
    /// To be called at the end of a start, which needs much memory for a short time. Otherwise it
    /// would stay with the process.
    public static func releaseFreeMemory() { malloc_trim(0) }
}
