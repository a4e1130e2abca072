"""What an operator does on a normal day costs clients little."""

from confluent_kafka.admin import AdminClient

from cluster import BOOTSTRAP, BROKERS, Cluster, Failure, figures, until

PARTITIONS = 12


def leaders(topic):
    """How many partitions of a topic each broker leads."""
    admin = AdminClient({"bootstrap.servers": BOOTSTRAP})
    found = admin.list_topics(topic, timeout=10).topics[topic].partitions.values()
    return [sum(one.leader == number for one in found) for number in range(1, len(BROKERS) + 1)]


def restart(cluster):
    """Stops and starts each broker in its turn, as an upgrade does."""
    for name in BROKERS:
        process = cluster.processes.pop(name)
        process.terminate()
        process.wait(90)
        cluster.start(name)
        cluster.in_step("steady", PARTITIONS)


def ask(cluster, *words):
    """Runs `martlet cluster`, which has to succeed, and returns what it has printed."""
    status, text = cluster.run("cluster", *words, "--bootstrap", BOOTSTRAP)
    if status:
        raise Failure(f"martlet cluster {' '.join(map(str, words))}: {text}")
    return text


def move(cluster):
    """Decommissions a broker, lets it come back, and gives it its share again."""
    ask(cluster, "decommission", 3)
    # A broker that is removed ends by itself.
    cluster.processes.pop("broker3").wait(90)
    ask(cluster, "decommission", 3, "--cancel")
    cluster.start("broker3")
    until("broker 3 is back", lambda: "to move" in ask(cluster, "balance", "--dry-run"))
    ask(cluster, "balance")


def operations(binaries, home, promise, seconds, rate):
    """RATE records/s for SECONDS while brokers restart, and while all copies of one move."""
    for name, work, copies in (
        ("each of three brokers is restarted", restart, 3),
        ("a broker is emptied and filled again", move, 2),
    ):
        with Cluster(binaries, home / work.__name__) as cluster:
            cluster.start()
            cluster.create("steady", PARTITIONS, copies)
            # What is new to a daemon costs time once, and is not measured.
            figures(cluster.bench("steady", 2, rate))
            alone = figures(cluster.bench("steady", seconds, rate))["latency_p99_ns"] / 1e6
            load = cluster.bench("steady", seconds, rate)
            work(cluster)
            was_short = load.poll() is not None
            measured = figures(load)
            # The first error ends the load, too.
            if was_short and not measured["failed"]:
                raise Failure(f"{seconds} s are too short: the load ended before the work")
            busy = measured["latency_p99_ns"] / 1e6
            promise(
                f"while {name}, no client sees an error, and p99 less than doubles",
                f"{measured['failed']} of {measured['records'] + measured['failed']} records failed; "
                f"{busy:.1f} ms, alone {alone:.1f} ms: {busy / alone:.2f} times",
                measured["failed"] == 0 and busy < 2 * alone,
            )
            share = [PARTITIONS // len(BROKERS)] * len(BROKERS)
            _, took = until("leaders are even", lambda: leaders("steady") == share, 90)
            promise("then each broker leads a third", f"{took:.0f} s after the load", True)
            cluster.stop()
