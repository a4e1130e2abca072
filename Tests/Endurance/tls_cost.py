"""What TLS costs, for Tools/benchmark.

tls_cost.py BINARIES FOLDER tls [SECONDS [ROUNDS]]
tls_cost.py BINARIES FOLDER heartbeats [BROKERS [SECONDS]]
"""

import itertools
import pathlib
import re
import shutil
import sys
import time

from cluster import Cluster, Failure, figures, median, until
from secure import PEER, make_secure

# The loads of `martlet bench --suite`, and how much less throughput TLS is meant to cost at most.
LOADS = {
    "1 KiB in 64 KiB batches": (["--batch-size", 64 << 10, "--in-flight", 32], 0.25),
    "1 KiB, one per request": (["--batch-size", 1, "--in-flight", 512], 0.10),
}


def measure(binaries, home, is_secure, seconds):
    """Runs each load on a new cluster; returns MB/s, and CPU s/GB of the daemons and the client."""
    found = {}
    with Cluster(binaries, home) as cluster:
        if is_secure:
            make_secure(cluster)
        cluster.start()
        cluster.create("load", 3)
        pids = [word for one in cluster.processes.values() for word in ("--pid", one.pid)]
        for title, (options, _) in LOADS.items():
            # What is new to a daemon costs time once, and is not measured.
            figures(cluster.bench("load", 1, None, *options))
            load = figures(cluster.bench("load", seconds, None, *options, *pids))
            if load["failed"]:
                raise Failure(f"{load['failed']} records have failed")
            found[title] = (
                load["bytes_per_second"] / 1e6,
                load["daemon_cpu_seconds"] * 1e9 / load["bytes"],
                load["client_cpu_seconds"] * 1e9 / load["bytes"],
            )
    shutil.rmtree(home)
    return found


def tls(binaries, home, seconds=10, rounds=5):
    """A plain cluster beside one with TLS for clients and peers, and with rights."""
    print(f"\n== plain against TLS: 3 copies, acks=all, {seconds} s each, medians of {rounds}")
    runs = {False: [], True: []}
    for number in range(rounds):
        # Neither kind always comes after the other one, whose files the disk may still work on.
        for is_secure in (False, True) if number % 2 == 0 else (True, False):
            runs[is_secure].append(measure(binaries, home / "tls", is_secure, seconds))
    for title, (_, aim) in LOADS.items():
        print(title)
        rates = {}
        for is_secure, name in ((False, "plain"), (True, "TLS")):
            each, daemons, client = zip(*(run[title] for run in runs[is_secure]))
            rates[is_secure] = median(each)
            print(
                f"  {name:5} {median(each):7.1f} MB/s ({min(each):.1f} to {max(each):.1f}),"
                f" CPU s/GB: daemons {median(daemons):.1f}, client {median(client):.1f}"
            )
        loss = 1 - rates[True] / rates[False]
        verdict = "reached" if loss <= aim else "NOT reached"
        print(f"  TLS has {loss:.0%} less throughput; the aim of at most {aim:.0%} is {verdict}")


def host(number):
    """Each broker has an address of the loopback for itself, and so a certificate of its own."""
    return f"127.1.{number // 250}.{number % 250 + 1}"


def write_settings(cluster, name, machine, mode, connections):
    """The least that a daemon without partitions needs."""
    role, number = re.fullmatch(r"(\D+)(\d+)", name).groups()
    if role == "broker":
        own = host(int(number))
        listeners = f"client: {own}:28092, peer: {own}:28192, http: {own}:28644"
    else:
        listeners = f"peer: 127.0.0.1:{PEER[name]}, http: 127.0.0.1:29645"
    cluster.settings(name).write_text(
        f"{role}_id: {number}\n"
        f"listeners: {{{listeners}}}\n"
        f'controllers: ["1@127.0.0.1:{PEER["controller1"]}"]\n'
        f"peer_tls: {{mode: {mode}, certificate: {machine}/peer.crt, key: {machine}/peer.key,"
        f" ca: {machine}/peer-ca.crt}}\n"
        f"peer_connections: {connections}\n"
        "wal_file_bytes: 2MiB\nwal_files: 2\ndisk_reserve_bytes: 0\n"
    )


def idle(cluster, brokers, seconds):
    """Starts the daemons; returns heartbeats a second, and the cores of controller and brokers."""

    def counters():
        text = cluster.get("controller1", "/metrics", 30)
        found = re.findall(
            r"^martlet_inter_broker_requests_total{.*Heartbeat.*} (\S+)$", text, re.M
        )
        used = cluster.processor_seconds("controller1"), cluster.processor_seconds(*brokers)
        return time.monotonic(), sum(map(float, found)), *used

    def online():
        for name in cluster.processes:
            cluster.ended(name)
        text = cluster.get("controller1", "/metrics", 30)
        found = re.search(r'^martlet_brokers{state="online"} (\S+)$', text, re.M)
        return float(found[1]) if found else 0

    cluster.launch("controller1")
    until("the controller serves", lambda: cluster.health("controller1"))
    for first in range(0, len(brokers), 10):
        cluster.launch(*brokers[first : first + 10])
        until("the brokers are online", lambda: online() == len(cluster.processes) - 1, pause=0.2)
    # The news of the last brokers goes round.
    time.sleep(min(5, seconds))
    before = counters()
    time.sleep(seconds)
    took, *used = (new - old for new, old in zip(counters(), before))
    if online() != len(brokers):
        raise Failure("brokers have gone offline")
    return [amount / took for amount in used]


def heartbeats(binaries, home, count=100, seconds=20):
    """Real brokers without partitions: next to all that they do is their heartbeats."""
    print(f"\n== {count} idle brokers and one controller, {seconds} s each; CPU in % of one core")
    print("peer_tls  peer_connections  heartbeats/s  controller  each broker  controller per beat")
    brokers = [f"broker{number}" for number in range(1, count + 1)]
    for mode, connections in itertools.product(("off", "on"), ("single", "pooled")):
        with Cluster(binaries, home / "heartbeats") as cluster:
            hosts = {"controller1": "127.0.0.1"} | {n: host(i) for i, n in enumerate(brokers, 1)}
            places = [w for i in range(1, count + 1) for w in ("--broker", f"{i}={host(i)}")]
            folder = cluster.home / "certificates"
            cluster.must("cert", "init", "--out", folder, "--controller", "1=127.0.0.1", *places)
            for name, own in hosts.items():
                write_settings(cluster, name, folder / "machines" / own, mode, connections)
            try:
                beats, controller, others = idle(cluster, brokers, seconds)
                row = (
                    f"{beats:12.0f}  {controller:10.1%}  {others / count:11.2%}"
                    f"  {controller / beats * 1e3:16.2f} ms"
                )
            except Failure as failure:
                # That a controller cannot keep up with so many handshakes is a result, too.
                row = f"FAILED with {len(cluster.processes) - 1} brokers: {failure}"
        shutil.rmtree(cluster.home)
        print(f"{mode:8}  {connections:16}  {row}", flush=True)


if __name__ == "__main__":
    binaries, home = (pathlib.Path(path).resolve() for path in sys.argv[1:3])
    try:
        {"tls": tls, "heartbeats": heartbeats}[sys.argv[3]](binaries, home, *map(int, sys.argv[4:]))
    except Failure as failure:
        sys.exit(str(failure))
