"""Certificates for the cluster of a scenario, made and installed as martlet-security(7) says."""

import shutil
import ssl

from cluster import BROKERS, IMPATIENT, until

# The ports that `martlet cert install` chooses, moved: a quickstart's cluster may be running.
LOGIN = {"broker1": 28093, "broker2": 28103, "broker3": 28113}
MUTUAL = {name: port + 1 for name, port in LOGIN.items()}
PEER = {"controller1": 29190, "broker1": 29192, "broker2": 29193, "broker3": 29194}


def addresses(ports):
    return ",".join(f"127.0.0.1:{port}" for port in ports.values())


class Certificates:
    """What `martlet cert init` has made for the daemons and for the users admin and app."""

    def __init__(self, cluster, folder="certificates"):
        self.cluster, self.folder = cluster, cluster.home / folder
        self.machine = self.folder / "machines/127.0.0.1"
        self.authority = self.machine / "client-ca.crt"
        brokers = [word for n in (1, 2, 3) for word in ("--broker", f"{n}=127.0.0.1")]
        others = ["--controller", "1=127.0.0.1", "--client", "app"]
        cluster.must("cert", "init", "--out", self.folder, *brokers, *others)

    def files(self, name):
        """The certificate and the key of a user, or for "peer" those of the daemons."""
        stem = self.machine / "peer" if name == "peer" else self.folder / f"clients/{name}/client"
        return f"{stem}.crt", f"{stem}.key"

    def install(self, peers):
        """Puts them into the daemons' settings; the new listeners stay on the loopback."""
        cluster = self.cluster
        cluster.must("cert", "install", self.machine, "--etc", cluster.home, "--peers", peers)
        cluster.change(r'"(?:0\.0\.0\.0|127\.0\.0\.1):9(\d\d\d)"$', r'"127.0.0.1:28\1"', *BROKERS)

    def close_plain(self):
        """Leaves no listener without TLS for clients, and wants rights of everybody."""
        self.cluster.change(r"(?s)(^listeners:.*?^  client: )\S+", r"\1off", *BROKERS)
        self.cluster.change(r"^authorization: .*", "authorization: true", *BROKERS)

    def use(self):
        """From now on the scenario's own clients are the administrator."""
        cluster = self.cluster
        certificate, key = self.files("admin")
        cluster.client = {
            **IMPATIENT,
            "bootstrap.servers": addresses(MUTUAL),
            "security.protocol": "ssl",
            "ssl.ca.location": str(self.authority),
            "ssl.certificate.location": certificate,
            "ssl.key.location": key,
        }
        (cluster.home / "martlet").mkdir(exist_ok=True)
        shutil.copy(self.folder / "clients/admin/client.yaml", cluster.home / "martlet")
        cluster.options = ["--context", "secure", "--bootstrap", addresses(MUTUAL)]

    def secure_http(self):
        """Metrics and health are only for those who show a certificate."""
        self.cluster.change(r"^http_tls: .*", "http_tls: mutual")
        self.cluster.https = ssl.create_default_context(cafile=self.authority)
        self.cluster.https.load_cert_chain(*self.files("admin"))

    def login(self, user, password):
        """librdkafka's settings for a user with a password."""
        return {
            **IMPATIENT,
            "bootstrap.servers": addresses(LOGIN),
            "security.protocol": "sasl_ssl",
            "ssl.ca.location": str(self.authority),
            "sasl.mechanisms": "SCRAM-SHA-512",
            "sasl.username": user,
            "sasl.password": password,
        }


def make_secure(cluster):
    """Gives a cluster that has not started yet TLS everywhere, and rights."""
    certificates = Certificates(cluster)
    certificates.install(peers="on")
    certificates.close_plain()
    certificates.secure_http()
    certificates.use()
    return certificates


def make_user(cluster, name, password):
    """Makes a user, as soon as the cluster has found out that all its daemons know users."""

    def is_made():
        return cluster.run("user", "create", name, *cluster.options, given=f"{password}\n")[0] == 0

    until(f"the user {name} is made", is_made, pause=0.5)
