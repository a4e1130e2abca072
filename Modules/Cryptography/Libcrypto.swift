import COpenSSL

/// What holds for libcrypto in the whole process.
public enum Libcrypto {
    /// Keeps libcrypto usable while the process ends; call it before anything else uses libcrypto.
    ///
    /// Left to itself, it frees its tables when the process begins to end. Another thread that is
    /// in a login or a handshake just then would crash.
    public static func keepUntilTheEnd() {
        // It fails only for want of memory, which the next call will find out, too.
        _ = OPENSSL_init_crypto(UInt64(OPENSSL_INIT_NO_ATEXIT), nil)
    }
}
