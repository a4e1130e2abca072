import Glibc

/// What the kernel holds of the bytes that were written to a socket.
public enum SocketQueue {
    /// How many the other side has not taken yet; 0 if that cannot be told.
    public static func bytes(of descriptor: Int32) -> Int32 {
        var bytes: Int32 = 0
        return ioctl(descriptor, UInt(TIOCOUTQ), &bytes) == 0 ? bytes : 0
    }
}
