"""What OpenSSL finds at every kind of port: versions, ciphers, and what certificates are for."""

import re
import subprocess

from cluster import HTTP, Cluster
from secure import LOGIN, MUTUAL, PEER, make_secure

VERSIONS = {"-tls1": "1.0", "-tls1_1": "1.1", "-tls1_2": "1.2", "-tls1_3": "1.3"}
# Without the level 0, OpenSSL itself would not offer what is weak.
EVERYTHING = "ALL:COMPLEMENTOFALL:{}@SECLEVEL=0"
# Keys that are forgotten afterwards, and encryption that is authenticated.
STRONG = re.compile(r"ECDHE-\w+-(AES\d+-GCM-SHA\d+|CHACHA20-POLY1305)")


def openssl(*arguments, given=""):
    done = subprocess.run(
        ["openssl", *map(str, arguments)],
        input=given,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
        timeout=30,
    )
    return done.returncode, done.stdout


class Port:
    """A listener, called by somebody with the right certificate."""

    def __init__(self, port, authority, files):
        self.options = ["-connect", f"127.0.0.1:{port}", "-CAfile", authority]
        self.options += ["-verify_return_error", "-cert", files[0], "-key", files[1]]

    def call(self, *options, without=(), given=""):
        """What s_client prints when it offers every cipher but some."""
        ciphers = EVERYTHING.format("".join(f"!{name}:" for name in without))
        return openssl("s_client", *self.options, "-cipher", ciphers, *options, given=given)[1]

    def cipher(self, *options, without=()):
        """The cipher that is agreed on; None if the handshake fails."""
        said = self.call(*options, without=without)
        found = re.search(r"Cipher is ([\w-]+)", said)
        return found[1] if found and "Verify return code: 0" in said else None

    def versions(self):
        """The versions that are spoken; one counts unless the server itself has refused it."""
        return [
            name if self.cipher(option) else f"{name}?"
            for option, name in VERSIONS.items()
            if "alert protocol version" not in self.call(option)
        ]

    def ciphers(self):
        """All ciphers of TLS 1.2 that the server takes: each one is offered until it was chosen."""
        found = []
        while name := self.cipher("-tls1_2", without=found):
            found.append(name)
        return found

    def weaknesses(self):
        """What else a scanner would complain of; TLS 1.3 has none of this."""
        said = self.call("-tls1_2", "-comp")
        # The line R makes s_client renegotiate.
        again = self.call("-tls1_2", "-state", "-no_ign_eof", given="R\n")
        checks = {
            "compression": "Compression: NONE" not in said,
            "no extended master secret": "Extended master secret: yes" not in said,
            "renegotiation": "read server hello" in again.partition("RENEGOTIATING")[2],
            "renegotiation was not tried": "RENEGOTIATING" not in again,
            "fallback": "inappropriate fallback" not in self.call("-tls1_2", "-fallback_scsv"),
        }
        return [name for name, is_found in checks.items() if is_found]


def verified(certificates):
    """For each certificate: with which authority and for which purpose OpenSSL believes it."""
    machine = certificates.machine
    files = {
        "server": machine / "server.crt",
        "admin": certificates.files("admin")[0],
        "peer": machine / "peer.crt",
    }
    found = {name: [] for name in files}
    for name, path in files.items():
        for authority in ("client", "peer"):
            for purpose in ("sslserver", "sslclient"):
                options = ["-x509_strict", "-auth_level", 3, "-purpose", purpose]
                trusted = machine / f"{authority}-ca.crt"
                if openssl("verify", *options, "-CAfile", trusted, path)[0] == 0:
                    found[name].append(f"{purpose} by {authority}-ca")
    return found


def protocols(binaries, home, promise):
    """Asks every kind of port with OpenSSL for old versions, weak ciphers and renegotiation."""
    with Cluster(binaries, home) as cluster:
        certificates = make_secure(cluster)
        cluster.start()
        client = certificates.authority, certificates.files("admin")
        peer = certificates.machine / "peer-ca.crt", certificates.files("peer")
        for name, number in (
            ("passwords", LOGIN["broker1"]),
            ("certificates", MUTUAL["broker1"]),
            ("a broker's metrics", HTTP["broker1"]),
            ("a controller's metrics", HTTP["controller1"]),
        ):
            port = Port(number, *client)
            versions, ciphers, weaknesses = port.versions(), port.ciphers(), port.weaknesses()
            promise(
                f"the port for {name} speaks TLS 1.2 and 1.3, with strong ciphers only",
                f"{' and '.join(versions)}; {', '.join(ciphers)};"
                f" {', '.join(weaknesses) or 'no compression, renegotiation or fallback'}",
                versions == ["1.2", "1.3"]
                and bool(ciphers)
                and all(map(STRONG.fullmatch, ciphers))
                and not weaknesses,
            )
        for name in ("broker1", "controller1"):
            port = Port(PEER[name], *peer)
            versions = port.versions()
            promise(
                f"the peer port of {name} speaks only TLS 1.3",
                f"{' and '.join(versions)}; {port.cipher()}",
                versions == ["1.3"],
            )
        found = verified(certificates)
    promise(
        "openssl verify believes each certificate for its own purpose and authority, and no other",
        "; ".join(f"{name}: {', '.join(uses)}" for name, uses in found.items()),
        found
        == {
            "server": ["sslserver by client-ca"],
            "admin": ["sslclient by client-ca"],
            "peer": ["sslserver by peer-ca", "sslclient by peer-ca"],
        },
    )
