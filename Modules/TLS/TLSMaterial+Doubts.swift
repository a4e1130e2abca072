import NIOSSL

// What may be a mistake in files, but is no reason to refuse them.
extension TLSMaterial {
    /// Why clients that took a server's former certificate may refuse this one.
    ///
    /// A server knows neither by which names it is called, nor whom its clients believe.
    func doubts(after former: TLSMaterial) -> [String] {
        guard chain != former.chain, let own = chain.first, let before = former.chain.first
        else { return [] }
        let (new, old) = (CertificateSummary(own), CertificateSummary(before))
        var doubts: [String] = []
        let lost = old.hosts.filter {
            !new.hosts.contains($0) && (new.sanDNS.isEmpty || !new.isFor(host: $0))
        }
        if !lost.isEmpty { doubts.append("it is no longer for \(lost.joined(separator: ", "))") }
        if !own.isForServers { doubts.append("its purposes lack serverAuth") }
        // Two authorities may have one name.
        let signers = Set([own, before].compactMap(\.signerKeyID))
        if new.issuer != old.issuer || signers.count > 1 {
            doubts.append("another authority has signed it (\(new.issuer))")
        } else if chain.count == 1,
            former.chain.dropFirst().map(CertificateSummary.init).contains(where: { !$0.isRoot })
        {
            doubts.append("the file lacks the intermediate authority (\(new.issuer))")
        }
        return doubts
    }

    /// Where the list of revoked certificates may do less than its writer thinks.
    ///
    /// The library does not tell which chain it has believed. Its former callback does, but ends
    /// the process at a chain that fails for its policies, which a stolen authority can sign.
    ///
    /// - Parameter known: the numbers that were listed before.
    func doubtsOfRevoked(in path: String, known: Set<String>) -> [String] {
        guard !revoked.isEmpty, let authorities else { return [] }
        let listed = Set(authorities + chain.dropFirst()).map(CertificateSummary.init)
            .filter { revoked.contains($0.serial) }
        var doubts = listed.map {
            "\(path) lists \($0.serial), the number of the authority \($0.subject). What it has "
                + "signed is NOT refused for that: see martlet-security(7)"
        }.sorted()
        // An authority that only the other side shows cannot be told by its number.
        let added = revoked.subtracting(known).subtracting(listed.map(\.serial)).sorted()
        if !added.isEmpty, authorities.contains(where: \.maySignAuthorities) {
            let numbers = added.prefix(5).joined(separator: ", ")
            doubts.append(
                "\(path) lists \(numbers)\(added.count > 5 ? " and more" : ""). If an intermediate "
                    + "authority is meant, what it has signed is NOT refused: see "
                    + "martlet-security(7)"
            )
        }
        return doubts
    }
}

extension CertificateSummary {
    fileprivate var isRoot: Bool { subject == issuer }

    /// The common name counts where there is no other.
    fileprivate var hosts: [String] {
        let names = sanDNS + sanAddresses
        return names.isEmpty ? [commonName].compactMap { $0 } : names
    }
}

// The numbers are those of RFC 5280, 4.2.1.
extension NIOSSLCertificate {
    /// The values in an extension that is a sequence; nil if the certificate lacks it.
    private func values(of identifier: String) -> [DERReader.Value]? {
        let wanted = NIOSSLObjectIdentifier(identifier)
        guard let found = _extensions.first(where: { $0.objectIdentifier == wanted })
        else { return nil }
        var outside = DERReader(Array(found.data)[...])
        var inside = DERReader(outside.next(DERReader.sequence)?.content ?? [])
        var values: [DERReader.Value] = []
        while let value = inside.next() { values.append(value) }
        return values
    }

    /// One that names no purposes is for all.
    fileprivate var isForServers: Bool {
        let serverAuth: ArraySlice<UInt8> = [0x2B, 6, 1, 5, 5, 7, 3, 1]
        return values(of: "2.5.29.37")?.contains { $0.content == serverAuth } ?? true
    }

    fileprivate var signerKeyID: ArraySlice<UInt8>? {
        values(of: "2.5.29.35")?.first { $0.tag == 0x80 }?.content
    }

    /// Whether its path length is not 0, as it is in those of `martlet cert init`.
    fileprivate var maySignAuthorities: Bool {
        values(of: "2.5.29.19")?.first { $0.tag == 0x02 }?.content != [0]
    }
}
