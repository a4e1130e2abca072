import Glibc
import Testing

@testable import Cryptography

/// Known answers of the standards, and what must be refused.
@Suite struct CryptographyTests {
    private func hex(_ bytes: [UInt8]) -> String {
        bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }

    @Test func `digests are those of FIPS 180`() {
        let short = DigestAlgorithm.sha256.digest(of: Array("abc".utf8))
        #expect(hex(short) == "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad")
        let long = DigestAlgorithm.sha512.digest(of: Array("abc".utf8))
        #expect(hex(long).hasPrefix("ddaf35a193617abacc417349ae20413112e6fa4e89a97ea2"))
        #expect(long.count == 64)
        let empty = DigestAlgorithm.sha256.digest(of: [])
        #expect(hex(empty).hasPrefix("e3b0c44298fc1c149afbf4c8996fb924"))
    }

    @Test func `a login can go on while the process ends`() async {
        await #expect(processExitsWith: .success) {
            // What is registered first runs last: after all that libcrypto may register.
            _ = atexit { _ = DigestAlgorithm.sha512.key(ofPassword: [1], salt: [2], iterations: 1) }
            Libcrypto.keepUntilTheEnd()
            _ = DigestAlgorithm.sha512.digest(of: [1])
        }
    }

    @Test func `keyed hashes are those of RFC 4231`() {
        let message = Array("what do ya want for nothing?".utf8)
        let short = DigestAlgorithm.sha256.authenticationCode(of: message, key: Array("Jefe".utf8))
        #expect(hex(short) == "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843")
        let long = DigestAlgorithm.sha512.authenticationCode(of: message, key: Array("Jefe".utf8))
        #expect(
            hex(long).hasPrefix("164b7a7bfcf819e2e395fbe73b56e0a387bd64222e831fd610270cd7ea250554")
        )
        // Without a key it is not that of the call before.
        let bare = DigestAlgorithm.sha256.authenticationCode(of: [], key: [])
        #expect(hex(bare) == "b613679a0814d9ec772f95d778c35fc5ff1697c493715653c6c712144292c5ad")
    }

    @Test func `keys made of passwords are those of PBKDF2`() {
        func key(_ algorithm: DigestAlgorithm, _ password: String, _ iterations: Int) -> String {
            let salt = Array("salt".utf8)
            return hex(
                algorithm.key(ofPassword: Array(password.utf8), salt: salt, iterations: iterations)
            )
        }
        #expect(
            key(.sha256, "password", 4096)
                == "c5e478d59288c841aa530db6845c4c8d962893a001ce4e11a4963873aa98134a"
        )
        #expect(
            key(.sha512, "password", 1).hasPrefix(
                "867f70cf1ade02cff3752599a3a53dc4af34c7a669815ae5"
            )
        )
        #expect(key(.sha256, "", 1) != key(.sha256, "password", 1))
    }

    @Test func `secrets are equal only if all of their bytes are`() {
        let secret: [UInt8] = [1, 2, 3]
        #expect(secret.equalsSecretly([1, 2, 3]))
        #expect(!secret.equalsSecretly([1, 2, 4]))
        #expect(!secret.equalsSecretly([1, 2]))
        #expect([UInt8]().equalsSecretly([]))
    }

    @Test func `random bytes are as many as were asked for, and others each time`() {
        #expect([UInt8](randomCount: 32).count == 32)
        #expect([UInt8](randomCount: 0).isEmpty)
        #expect([UInt8](randomCount: 32) != [UInt8](randomCount: 32))
    }

    @Test func `Base64 is that of RFC 4648, and each value has one text`() {
        for (plain, text) in [("", ""), ("f", "Zg=="), ("fo", "Zm8="), ("foobar", "Zm9vYmFy")] {
            #expect(Base64.standard.encode(Array(plain.utf8)) == text)
            #expect(Base64.standard.decode(text) == Array(plain.utf8))
        }
        #expect(Base64.url.encode([0xfb, 0xff]) == "-_8")
        #expect(Base64.url.decode("-_8") == [0xfb, 0xff])
        #expect(Base64.standard.encode([0xfb, 0xff]) == "+/8=")
        for damaged in ["Zg", "Zg=", "Zh==", "Z===", "====", "Zg==Zg==", " Zg==", "Zm9v\n", "-_8="]
        {
            #expect(Base64.standard.decode(damaged) == nil, "\(damaged)")
        }
        for damaged in ["Zg==", "Zh", "Z", "+/8", "Zm9vZ"] {
            #expect(Base64.url.decode(damaged) == nil, "\(damaged)")
        }
        for length in 0..<50 {
            let bytes = [UInt8](randomCount: length)
            #expect(Base64.url.decode(Base64.url.encode(bytes)) == bytes)
            #expect(Base64.standard.decode(Base64.standard.encode(bytes)) == bytes)
        }
    }
}

/// The examples of RFC 7515, appendix A.2 and A.3.
@Suite struct PublicKeyTests {
    private static let claims = """
        eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxl\
        LmNvbS9pc19yb290Ijp0cnVlfQ
        """
    private static let modulus = """
        ofgWCuLjybRlzo0tZWJjNiuSfb4p4fAkd_wWJcyQoTbji9k0l8W26mPddxHmfHQp-Vaw-4qPCJrc\
        S2mJPMEzP1Pt0Bm4d4QlL-yRT-SFd2lZS-pCgNMsD1W_YpRPEwOWvG6b32690r2jZ47soMZo9wGz\
        jb_7OMg0LOL-bSf63kpaSHSXndS5z5rexMdbBYUsLA9e-KXBdQOS-UTo7WTBEMa2R2CapHg665xs\
        mtdVMTBQY4uDZlxvb3qCo5ZwKh9kG4LT6_I5IhlJH7aGhyxXFvUK-DWNmoudF8NAco9_h9iaGNj8\
        q2ethFkMLs91kzk2PAcDTW9gb54h4FRWyuXpoQ
        """
    private static let rsaSignature = """
        cC4hiUPoj9Eetdgtv3hF80EGrhuB__dzERat0XF9g2VtQgr9PJbu3XOiZj5RZmh7AAuHIm4Bh-0Q\
        c_lF5YKt_O8W2Fp5jujGbds9uJdbF9CUAr7t1dnZcAcQjbKBYNX4BAynRFdiuB--f_nZLgrnbyTy\
        WzO75vRK5h6xBArLIARNPvkSjtQBMHlb1L07Qe7K0GarZRmB_eSN9383LcOLn6_dO--xi12jzDwu\
        sC-eOkHWEsqtFZESc6BfI7noOPqvhJ1phCnvWh6IeYI2w9QOYEUipUTI8np6LbgGY9Fs98rqVt5A\
        XLIhWkWywlVmtVrBp0igcN_IoypGlUPQGe77Rw
        """

    private func bytes(_ text: String) -> [UInt8] { Base64.url.decode(text) ?? [] }

    private var rsa: PublicKey {
        .rsa(modulus: bytes(Self.modulus), exponent: bytes("AQAB"))
    }

    private var p256: PublicKey {
        .p256(
            x: bytes("f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU"),
            y: bytes("x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0")
        )
    }

    @Test func `RS256 believes the owner of the key and nobody else`() {
        let message = Array("eyJhbGciOiJSUzI1NiJ9.\(Self.claims)".utf8)
        var signature = bytes(Self.rsaSignature)
        #expect(rsa.isUsable)
        #expect(rsa.verifies(signature, of: message))
        #expect(!rsa.verifies(signature, of: message + [0]))
        #expect(!rsa.verifies(Array(signature.dropLast()), of: message))
        #expect(!rsa.verifies([], of: message))
        signature[100] ^= 1
        #expect(!rsa.verifies(signature, of: message))
    }

    @Test func `ES256 believes the owner of the key and nobody else`() {
        let message = Array("eyJhbGciOiJFUzI1NiJ9.\(Self.claims)".utf8)
        var signature = bytes(
            "DtEhU3ljbEg8L38VWAfUAqOyKAM6-Xx-F4GawxaepmXFCgfTjDxw5djxLa8ISlSApmWQxfKTUJqPP3-Kg6NU1Q"
        )
        #expect(p256.isUsable)
        #expect(p256.verifies(signature, of: message))
        #expect(!p256.verifies(signature, of: message + [0]))
        #expect(!p256.verifies(signature + [0], of: message))
        // Zeros were once believed for every message.
        #expect(!p256.verifies([UInt8](repeating: 0, count: 64), of: message))
        signature[0] ^= 1
        #expect(!p256.verifies(signature, of: message))
    }

    @Test func `keys that are no keys, or too short, are not used`() {
        let one = [UInt8](repeating: 0, count: 31) + [1]
        #expect(!PublicKey.p256(x: one, y: one).isUsable, "not on the curve")
        #expect(!PublicKey.p256(x: [1], y: [1]).isUsable)
        let short = [UInt8](repeating: 0xff, count: 128)
        #expect(!PublicKey.rsa(modulus: short, exponent: [1, 0, 1]).isUsable)
        let padded = [UInt8](repeating: 0, count: 128) + short
        #expect(!PublicKey.rsa(modulus: padded, exponent: [1, 0, 1]).isUsable)
        #expect(!PublicKey.rsa(modulus: bytes(Self.modulus), exponent: [1]).isUsable)
        #expect(!PublicKey.rsa(modulus: bytes(Self.modulus), exponent: []).isUsable)
        #expect(!PublicKey.rsa(modulus: [], exponent: [3]).verifies([1], of: [1]))
    }
}
