"""Delayed messages come on time and once, though their leader is killed."""

import array
import threading
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from cluster import BROKERS, MIB, QUIET, Cluster, Failure, until

PARTITIONS = 6
# A prime: messages that are written together are due far from each other.
STRIDE = 1_000_003


def now():
    return time.time() * 1000


def write(cluster, messages, due):
    """Writes all messages, of 100 bytes each, and waits for their acknowledgements."""
    errors = []
    producer = Producer(
        {**cluster.client, "enable.idempotence": True, "compression.type": "lz4", "linger.ms": 20}
        | {"delivery.report.only.error": True, "on_delivery": lambda error, _: errors.append(error)},
        logger=QUIET,
    )
    for number in range(messages):
        headers = [("martlet-deliver-at", b"%d" % due(number))]
        while True:
            try:
                producer.produce("later", b"%0100d" % number, None, number % PARTITIONS, headers=headers)
                break
            except BufferError:
                producer.poll(0.01)
    if producer.flush(120) or errors:
        raise Failure(f"not all messages were acknowledged: {errors[:1]}")


def plain(cluster, count=300):
    """Writes plain records one by one; returns the median time until the acknowledgement, in ms."""
    producer = Producer({**cluster.client, "acks": "all", "linger.ms": 0}, logger=QUIET)
    times = []
    for number in range(count):
        errors, begin = [], time.monotonic()
        producer.produce(
            "later", b"plain", None, number % PARTITIONS, on_delivery=lambda error, _: errors.append(error)
        )
        while not errors:
            producer.poll(1)
        if errors[0]:
            raise Failure(f"a plain record was not acknowledged: {errors[0]}")
        times.append(time.monotonic() - begin)
    return 1000 * sorted(times)[count // 2]


def read(cluster, messages, due, end):
    """Reads until a time; returns how late each message was, and how often each has come."""
    consumer = Consumer(
        {**cluster.client, "group.id": "later", "enable.auto.commit": False}
        | {"fetch.error.backoff.ms": 20, "fetch.wait.max.ms": 20},
        logger=QUIET,
    )
    consumer.assign([TopicPartition("later", number, OFFSET_BEGINNING) for number in range(PARTITIONS)])
    errors, counts = array.array("d"), bytearray(messages)
    # What is missing gets some more time, and what comes twice is seen in it.
    while now() < end + (2_000 if len(errors) >= messages else 30_000):
        message = consumer.poll(0.1)
        if message and not message.error() and message.value() != b"plain":
            number = int(message.value())
            errors.append(now() - due(number))
            counts[number] = min(counts[number] + 1, 2)
    consumer.close()
    return sorted(errors), counts


def mean(cluster, histogram):
    """The mean of what all brokers have measured; milliseconds."""
    total, count = (
        sum(cluster.metric(name, f"{histogram}_seconds_{part}") for name in BROKERS) for part in ("sum", "count")
    )
    return 1000 * total / max(count, 1)


def delays(binaries, home, promise, messages, wait, seconds):
    """MESSAGES wait at once, are due from WAIT on for SECONDS; in the middle a leader is killed."""
    with Cluster(binaries, home) as cluster:
        cluster.start()
        cluster.create("later", PARTITIONS, martlet_delay_enable="true")
        alone = plain(cluster)
        before = max(cluster.memory(name)[1] for name in BROKERS)
        begin = now()
        first = int(begin + wait * 1000)

        def due(number):
            return first + number * STRIDE % messages * seconds * 1000 // messages

        write(cluster, messages, due)
        took = (now() - begin) / 1000

        def held():
            return sum(cluster.metric(name, "delayed_messages") for name in BROKERS)

        until("all messages wait", lambda: held() == messages or now() > first, 5)
        waiting = max(cluster.memory(name)[1] for name in BROKERS)
        beside = plain(cluster)
        if now() > first - 1_000:
            raise Failure(f"the writing took {took:.0f} s: the first messages are due already")
        promise(
            "plain records of the same partitions take at most half as long again, and 1 ms",
            f"the median is {beside:.2f} ms while all wait, and was {alone:.2f} ms before",
            beside <= 1.5 * alone + 1,
        )

        def strike():
            victim = max(BROKERS, key=lambda name: cluster.metric(name, "delayed_messages"))
            cluster.kill(victim)
            time.sleep(seconds / 10)
            cluster.launch(victim)

        killer = threading.Timer((first - now()) / 1000 + seconds / 2, strike)
        killer.start()
        errors, counts = read(cluster, messages, due, first + seconds * 1000)
        killer.join()
        promise(
            "each message comes once",
            f"{messages} written in {took:.1f} s; {counts.count(0)} lost, {counts.count(2)} twice",
            counts.count(1) == messages,
        )
        errors = errors or [float("inf")]
        p50, p99, p999 = (errors[int(len(errors) * share)] for share in (0.5, 0.99, 0.999))
        promise(
            "none comes early, and 99 % are less than 50 ms late at the consumer",
            f"least {errors[0]:.1f} ms, p50 {p50:.1f}, p99 {p99:.1f}, p99.9 {p999:.1f}, "
            f"most {errors[-1]:.0f}; at the brokers {mean(cluster, 'delay_lateness'):.1f} ms on average, "
            f"of which a commit takes {mean(cluster, 'raft_commit_duration'):.1f}",
            errors[0] >= 0 and p99 < 50,
        )
        after = max(cluster.memory(name)[1] for name in BROKERS)
        # The cache of recent entries fills, too, as with any records.
        promise(
            "a broker takes at most 100 bytes for each message, and 256 MiB for caches",
            f"{before // MIB} MiB before, {waiting // MIB} while all wait, {after // MIB} afterwards",
            max(waiting, after) - before < 100 * messages + 256 * MIB,
        )
        until("no message waits", lambda: held() == 0)
        cluster.in_step("later", PARTITIONS)
        cluster.stop()
        damage = cluster.damage()
        promise("the logs are whole and alike", damage[0] if damage else "they are", not damage)
