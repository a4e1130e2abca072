"""A plain cluster becomes a secure one by the steps of martlet-security(7), under load."""

import pathlib

from cluster import BROKERS, Cluster
from history import History, Writer, contradictions
from secure import Certificates, make_user
from upgrade import FORMER, forget_new_settings

PASSWORD = "open sesame"


def securing(binaries, home, promise, rate):
    """Turns TLS, users and rights on while RATE messages a second are written; with BENCH_FORMER
    it begins with an upgrade from that release."""
    histories = {name: History(name) for name in ("plain", "secure")}
    writers, gaps = [], []
    with Cluster(binaries, home) as cluster:
        shipped = {name: cluster.settings(name).read_text() for name in (*BROKERS, "controller1")}

        def restart(*names):
            for name in names or shipped:
                cluster.restart(name)
                # The wait for the first answer after a restart.
                gaps.extend(writer.until_written() for writer in writers)
                for topic in histories:
                    cluster.in_step(topic, 3)

        def write(topic, client):
            writers.append(Writer([histories[topic]], rate, client))
            writers[-1].start()
            writers[-1].until_written()

        if FORMER:
            cluster.binaries = pathlib.Path(FORMER).resolve()
            forget_new_settings(cluster, cluster.binaries)
        cluster.start()
        for topic in histories:
            cluster.create(topic, 3)
        plain = cluster.options
        write("plain", cluster.client)
        if FORMER:
            cluster.binaries = binaries
            restart()
            for name, text in shipped.items():
                cluster.settings(name).write_text(text)

        # Certificates, and listeners beside the plain one.
        certificates = Certificates(cluster)
        certificates.install(peers="optional")
        restart("broker1")
        before = cluster.client, cluster.options
        certificates.use()
        status, said = cluster.run("cluster", "status", *cluster.options)
        promise(
            "at a listener that only one broker has yet, nobody is called away",
            f"{status}: {said.splitlines()[0]}",
            status == 77 and "missing on brokers 2" in said,
        )
        cluster.client, cluster.options = before
        restart(*(name for name in shipped if name != "broker1"))
        warned = "optional" in cluster.lines("broker1")
        certificates.use()
        make_user(cluster, "app", PASSWORD)
        cluster.must("acl", "allow", "app", "--write", "secure", *cluster.options)
        write("secure", certificates.login("app", PASSWORD))

        # Daemons speak nothing but TLS, and rights count for all who have moved.
        cluster.change(r"^  mode: optional", "  mode: on")
        cluster.change(r"^authorization: .*", "authorization: on", *BROKERS)
        cluster.change(r'^(super_users: \["User:admin")\]', r'\1, "User:ANONYMOUS"]', *BROKERS)
        restart()

        # The last plain client has gone, and its listener goes, too.
        writers.pop(0).end()
        certificates.close_plain()
        cluster.change(r'^(super_users: .*), "User:ANONYMOUS"', r"\1", *BROKERS)
        restart(*BROKERS)
        writers.pop().end()
        is_closed = cluster.run("topic", "list", "--timeout", 1, *plain)[0] != 0
        wrong = [text for one in histories.values() for text in contradictions(one, cluster.client)]
    beginning = "from the former release" if FORMER else "from a plain cluster"
    promise(
        f"{beginning} to TLS, users and rights, no message is lost or refused",
        "; ".join(wrong[:3])
        or f"all of {histories['plain'].count} plain and {histories['secure'].count} encrypted"
        f" messages are there; written again within {max(gaps):.1f} s of each restart",
        not wrong,
    )
    promise(
        "daemons warn while TLS is optional, and at the end nobody is served without",
        f"warned: {warned}; the plain listener is closed: {is_closed}",
        warned and is_closed,
    )
