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

    /// A short key, and revoked numbers that may do less or more than their writer thinks.
    func doubts(of files: TLSFiles) -> [String] {
        var doubts: [String] = []
        if chain.first?.hasShortKey == true {
            doubts.append("Others will refuse \(files.certificate): its key has under 2048 bits")
        }
        guard let path = files.revoked, let authorities else { return doubts }
        let listed = Set(authorities + chain.dropFirst()).map(CertificateSummary.init)
            .filter { revoked.contains($0.serial) }
        for one in listed.sorted(by: { $0.subject < $1.subject }) {
            let effect = one.isRoot ? "NOT refused for that, since it is a root" : "refused"
            doubts.append(
                "\(path) lists \(one.serial), the number of the authority \(one.subject). What it "
                    + "has signed is \(effect): see martlet-security(7)"
            )
        }
        return doubts
    }
}

extension CertificateSummary {
    var isRoot: Bool { subject == issuer }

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
}
