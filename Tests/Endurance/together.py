"""Many kinds of clients at once, on brokers with several shards that are killed and paused.

It looks for races between threads, so it says most on a machine with many cores. Run as a program,
this is one of the clients that only disturb: `together.py ROLE`.
"""

import collections
import itertools
import random
import signal
import socket
import struct
import subprocess
import sys
import threading
import time
import urllib.request

import shares
from cluster import BOOTSTRAP, BROKERS, HTTP, IMPATIENT, MIB, QUIET, ROOT, Cluster, Failure, until
from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic
from history import History, Writer, contradictions
from wire import kafka, text

EXACTLY_ONCE = [sys.executable, "-B", ROOT / "Tests/ClientTests/scripts/exactly_once.py"]
BUSY_PARTITIONS = 32


def together(binaries, home, promise, seconds, shards, rate):
    """Faults for SECONDS, on brokers with up to so many SHARDS; RATE records/s are remembered."""
    with Cluster(binaries, home, shards=shards) as cluster, Clients(cluster) as clients:
        cluster.start()
        histories = create_topics(cluster)
        writer, jobs = Writer(histories, rate), shares.Writer(cluster, max(1, rate // 10))
        writer.start()
        clients.begin(rate)
        faults, end = collections.Counter(), time.monotonic() + seconds
        while time.monotonic() < end:
            fault = random.choice(FAULTS)
            fault(cluster, random.choice(BROKERS), shards)
            faults[fault.__name__] += 1
            writer.until_written()
            for name in HTTP:
                cluster.ended(name)
        promise("no daemon ends by itself, and writes go on after each fault", dict(faults), True)
        clients.end("noise")
        writer.end()
        wrong = [line for history in histories for line in contradictions(history)]
        count = sum(history.count for history in histories)
        promise("what was acknowledged is served", wrong[:3] or f"{count} messages", not wrong)
        judge_transactions(clients, promise)
        written = jobs.finish()
        until("all jobs are accepted", lambda: not shares.missing(written, clients.jobs()), 90, 1)
        clients.end("members")
        shares.judge(written, clients.jobs(), faults["kill"], promise)
        _, took = until("it is healthy", lambda: ask(cluster, "health")[0] == 0, 120, 1)
        promise("the cluster is healthy again", f"after {took:.0f} s", True)
        cluster.stop()
        damage = cluster.damage()
        promise("the logs of all replicas are whole and alike", damage[:3] or "yes", not damage)


def create_topics(cluster):
    """Creates the topics of all clients; returns the histories of those that are remembered."""
    cluster.create("log", 8, segment_bytes=MIB)
    cluster.create("table", 8, segment_bytes=MIB, cleanup_policy="compact")
    cluster.create("busy", BUSY_PARTITIONS, segment_bytes=4 * MIB, retention_bytes=8 * MIB)
    for topic in ("inputs", "outputs"):
        cluster.create(topic, 8)
    cluster.create(shares.TOPIC, 3)
    shares.configure(cluster)
    return [History("log", 8), History("table", 8, keys=100)]


def judge_transactions(clients, promise):
    clients.end("feed")
    judge = [*EXACTLY_ONCE, "judge", BOOTSTRAP, "inputs", "outputs"]
    done = subprocess.run(judge, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    clients.end("workers")
    verdict = done.stdout.strip().rpartition("\n")[2]
    promise("each input of the transactions comes out once", verdict, done.returncode == 0)


def ask(cluster, *words):
    return cluster.run("cluster", *words, "--bootstrap", BOOTSTRAP)


def kill(cluster, name, shards):
    cluster.kill(name)
    time.sleep(random.uniform(0, 2))
    start(cluster, name, shards)


def stop(cluster, name, shards):
    cluster.processes[name].terminate()
    # It waits for the copies on other brokers, which may be behind.
    if status := cluster.processes[name].wait(120):
        raise Failure(f"{name} was asked to stop, and ended with {status}")
    start(cluster, name, shards)


def start(cluster, name, shards):
    """Starts a broker with another number of shards, so that its partitions meet in new ways."""
    cluster.change(r"^shards: .*$", f"shards: {random.randint(min(2, shards), shards)}", name)
    cluster.start(name)


def pause(cluster, name, _):
    process = cluster.processes[name]
    process.send_signal(signal.SIGSTOP)
    time.sleep(random.uniform(0.1, 4))
    process.send_signal(signal.SIGCONT)


def kill_controller(cluster, *_):
    cluster.kill("controller1")
    cluster.start("controller1")


def move_leaders(cluster, *_):
    ask(cluster, "leader", "--balance")


FAULTS = (kill, kill, stop, pause, pause, kill_controller, move_leaders)


class Clients:
    """Programs in named sets. Each one is started again when it ends, until its set is ended."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.sets = collections.defaultdict(list)
        self.ended = set()
        self.members = [cluster.home / f"member{number}.lines" for number in range(3)]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for name in self.sets:
            self.end(name)

    def begin(self, rate):
        home = self.cluster.home
        self.keep("feed", *EXACTLY_ONCE, "feed", BOOTSTRAP, "inputs", home / "feed.lines")
        for number, member in enumerate(self.members):
            work = ["confluent", BOOTSTRAP, "inputs", "outputs", f"worker{number}", "/dev/null"]
            self.keep("workers", *EXACTLY_ONCE, *work)
            member.touch()
            self.keep("members", sys.executable, "-B", shares.__file__, member)
        bench = [self.cluster.tools / "martlet-bench", "--topic", "busy", "--bootstrap", BOOTSTRAP]
        bench += ["--duration", 3, "--record-size", 200, "--rate", 10 * rate]
        self.keep("noise", *bench, "--batch-size", 1, "--in-flight", 256, "--acks", "leader")
        self.keep("noise", *bench, "--compression", "zstd")
        for role in ROLES:
            self.keep("noise", sys.executable, "-B", __file__, role)

    def keep(self, name, *command):
        def run():
            with open(self.cluster.home / f"{name}.out", "a") as output:
                while name not in self.ended:
                    process = subprocess.Popen(
                        list(map(str, command)),
                        stdout=output,
                        stderr=output,
                        env=self.cluster.environment,
                    )
                    while process.poll() is None and name not in self.ended:
                        time.sleep(0.2)
                    process.terminate()
                    try:
                        process.wait(30)
                    except subprocess.TimeoutExpired:
                        process.kill()
                        process.wait()

        self.sets[name].append(threading.Thread(target=run, daemon=True))
        self.sets[name][-1].start()

    def end(self, name):
        self.ended.add(name)
        for thread in self.sets[name]:
            thread.join()

    def jobs(self):
        return shares.read(self.members)


def leave_early():
    """Asks for partitions of all shards, and resets the connection while answers are made."""
    while True:
        asked = random.sample(range(BUSY_PARTITIONS), random.randint(1, BUSY_PARTITIONS))
        topic = struct.pack(">i", 1) + text("busy") + struct.pack(">i", len(asked))
        latest = b"".join(struct.pack(">iq", number, -1) for number in asked)
        host, port = random.choice(BOOTSTRAP.split(",")).split(":")
        try:
            with socket.create_connection((host, int(port)), timeout=1) as wire:
                wire.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                wire.sendall(kafka(2, 1, struct.pack(">i", -1) + topic + latest))
                # A row has the partition, an error code, a time and the offset.
                rows = struct.iter_unpack(">ihqq", wire.recv(1 << 16)[-22 * len(asked) :])
                ends = [(number, end) for number, error, _, end in rows if not error]
                back = random.choice((0, 0, 10, 10_000))
                fetch = struct.pack(">iiiib", -1, random.choice((0, 2, 500)), 1, 8 * MIB, 0)
                fetch += topic[:-4] + struct.pack(">i", len(ends))
                fetch += b"".join(struct.pack(">iqi", n, max(0, end - back), MIB) for n, end in ends)
                wire.sendall(kafka(1, 4, fetch) * random.randint(1, 4))
                time.sleep(random.uniform(0, 0.01))
        except (OSError, struct.error):
            time.sleep(0.01)


def change_topics():
    """Creates topics, uses them in a group, adds partitions, and deletes them while in use."""
    admin = AdminClient(IMPATIENT, logger=QUIET)
    for number in itertools.count():
        topic = f"brief{number % 2}"
        producer = Producer(IMPATIENT, logger=QUIET)
        protocol = random.choice(("classic", "consumer"))
        group = {"group.id": f"brief-{protocol}", "group.protocol": protocol}
        consumer = Consumer(IMPATIENT | group | {"auto.offset.reset": "earliest"}, logger=QUIET)
        consumer.subscribe([topic])
        for change in (
            lambda: admin.create_topics([NewTopic(topic, 8, random.randint(1, 3))]),
            lambda: admin.create_partitions([NewPartitions(topic, 12)]),
            lambda: admin.delete_topics([topic]),
        ):
            change()
            for _ in range(20):
                try:
                    producer.produce(topic, bytes(100), b"%d" % random.randrange(100))
                except KafkaException:
                    pass
                consumer.consume(100, 0.05)
        producer.purge()
        consumer.close()


def watch():
    """Reads what the daemons collect from all of their shards."""
    for port, path in itertools.cycle(itertools.product(HTTP.values(), ("/metrics", "/health"))):
        try:
            urllib.request.urlopen(f"http://127.0.0.1:{port}{path}", timeout=1).read()
        except OSError:
            pass
        time.sleep(0.05)


ROLES = {role.__name__: role for role in (leave_early, change_topics, watch)}

if __name__ == "__main__":
    ROLES[sys.argv[1]]()
