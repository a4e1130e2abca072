import NIOSSL

/// Refuses a list of certificates that would keep the TLS library busy for seconds.
///
/// The library unpacks the key of each one before it asks ``ChainCheck``, and has no setting
/// against that. So this reaches past it to BoringSSL; `ChainTests` notice if that stops working.
enum HandshakeScreen {
    /// As much as Java takes.
    private static let bytesMax = 32 * 1024
    /// The name of P-224, whose points take far longer to unpack than those of other curves.
    private static let slowCurve: [UInt8] = [0x2B, 0x81, 0x04, 0x00, 0x21]
    private static let slowKeysMax = 2

    /// Screens all connections of a context that is not in use yet.
    static func install(in context: NIOSSLContext) {
        guard let inner = Mirror(reflecting: context).descendant("sslContext") as? OpaquePointer
        else { return }
        setMessageCallback(inner) { isSent, _, kind, start, count, _, _ in
            // 22 is a message of the handshake, and 11 the one with certificates (RFC 8446, 4).
            guard isSent == 0, kind == 22, count > 4, let start, start[0] == 11,
                !HandshakeScreen.passes(UnsafeBufferPointer(start: start, count: count))
            else { return }
            // A callback cannot refuse. But TLS 1.2 and 1.3 both have a length here, which the
            // library reads next, and with this one it ends the handshake.
            start[4] = 0xFF
        }
    }

    private static func passes(_ message: UnsafeBufferPointer<UInt8>) -> Bool {
        guard message.count <= bytesMax else { return false }
        let first = slowCurve[0]
        let slowKeys = message.indices.count {
            message[$0] == first && message[$0...].starts(with: slowCurve)
        }
        return slowKeys <= slowKeysMax
    }
}

typealias MessageCallback =
    @convention(c) (
        CInt, CInt, CInt, UnsafeMutablePointer<UInt8>?, Int, OpaquePointer?, OpaquePointer?
    ) -> Void

/// BoringSSL is no product of its package; Swift passes two pointers just as C does.
@_silgen_name("CNIOBoringSSL_SSL_CTX_set_msg_callback")
func setMessageCallback(_ context: OpaquePointer, _ callback: MessageCallback?)
