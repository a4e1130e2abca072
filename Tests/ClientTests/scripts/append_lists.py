"""Transactions that read lists and append to them, with a record of everything they saw.

    append_lists.py work BOOTSTRAP TOPIC NAME LOG     until SIGTERM
    append_lists.py read BOOTSTRAP TOPIC LOG          reads all lists at the end

A list is the values of one key, in the order of their offsets. LOG has JSON, one value a line;
times are nanoseconds of CLOCK_MONOTONIC:

    {"id": "NAME-7", "begin": TIME, "appends": [[KEY, VALUE], ...]}
    {"id": "NAME-7", "end": TIME, "outcome": "committed", "reads": [[KEY, [VALUE, ...]], ...]}
    {"lists": [[KEY, [VALUE, ...]], ...], "places": [[VALUE, PARTITION, OFFSET], ...]}

The outcome is `committed`, `aborted` or `unknown`. Places are those of all values, whatever became
of their transactions. check_lists.py judges what is in the files.
"""

import json
import random
import signal
import sys
import time

from confluent_kafka import (
    OFFSET_BEGINNING,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)

from exactly_once import PATIENCE, again, quick, reader
from scenario import until

PARTITIONS = 3
KEYS = 7

stopping = []


class Lists:
    """Reads committed lists."""

    def __init__(self, bootstrap, topic, isolation="read_committed"):
        self.topic = topic
        more = {"enable.partition.eof": True, "isolation.level": isolation}
        self.client = reader(bootstrap, **{"group.id": "lists", **more})

    def read(self, partition):
        """The lists of a partition's keys, as far as transactions have ended there."""
        lists = {key: [] for key in range(KEYS) if key % PARTITIONS == partition}
        for message in self.messages(partition):
            lists[int(message.key())].append(message.value().decode())
        return lists

    def end(self, partition):
        """The offset up to which a partition can be read now; None if nobody tells."""
        place = TopicPartition(self.topic, partition)
        try:
            return self.client.get_watermark_offsets(place, timeout=PATIENCE)[1]
        except KafkaException:
            return None

    def messages(self, partition):
        """Every message from the partition's beginning to its end."""
        self.client.assign([TopicPartition(self.topic, partition, OFFSET_BEGINNING)])
        deadline = time.monotonic() + 2 * PATIENCE
        while time.monotonic() < deadline:
            message = self.client.poll(1)
            if message is None:
                continue
            if message.error() is None:
                yield message
            elif message.error().code() == KafkaError._PARTITION_EOF:
                return
        sys.exit(f"partition {partition} cannot be read to its end")


def begin(bootstrap, name):
    settings = {"transactional.id": name, "transaction.timeout.ms": 20_000}
    while True:
        client = Producer(quick(bootstrap, **settings, **{"message.timeout.ms": 15_000}))
        try:
            again(client.init_transactions)
            return client
        except KafkaException as failure:
            print(f"{name} cannot begin: {failure}", flush=True)
            time.sleep(0.5)


def transact(client, lists, topic, number, log, name):
    """One transaction; false if the client cannot go on."""
    label = f"{name}-{number}"
    steps = [(random.random() < 0.5, random.randrange(KEYS)) for _ in range(random.randint(1, 5))]
    appends = [(key, f"{label}-{place}") for place, (reads, key) in enumerate(steps) if not reads]
    start = {"id": label, "begin": time.monotonic_ns(), "appends": appends}
    log.write(json.dumps(start) + "\n")
    values, seen = iter(appends), []
    outcome, works = "unknown", True
    try:
        client.begin_transaction()
        for reads, key in steps:
            if reads:
                seen.append((key, lists.read(key % PARTITIONS)[key]))
            else:
                key, value = next(values)
                client.produce(topic, value.encode(), b"%d" % key, key % PARTITIONS)
                client.flush(1)
        if random.random() < 0.2:
            again(client.abort_transaction)
            outcome = "aborted"
        else:
            again(client.commit_transaction)
            outcome = "committed"
    except KafkaException as failure:
        # A commit whose answer is missing may have happened, and an abort may come too late.
        print(f"{label}: {failure}", flush=True)
        works = False
    end = {"id": label, "end": time.monotonic_ns(), "outcome": outcome, "reads": seen}
    log.write(json.dumps(end) + "\n")
    return works


def work(bootstrap, topic, name, path):
    log = open(path, "w", buffering=1)
    lists = Lists(bootstrap, topic)
    client = begin(bootstrap, name)
    number = 0
    while not stopping:
        if not transact(client, lists, topic, number, log, name):
            client = begin(bootstrap, name)
        number += 1


def read(bootstrap, topic, path):
    lists = Lists(bootstrap, topic)
    everything = Lists(bootstrap, topic, "read_uncommitted")
    found, places = {}, []
    for partition in range(PARTITIONS):
        # A commit is certain before its markers are written.
        until(
            lambda: lists.end(partition) == everything.end(partition) is not None,
            f"all transactions have ended in partition {partition}",
        )
        found |= lists.read(partition)
        for message in everything.messages(partition):
            places.append((message.value().decode(), partition, message.offset()))
    with open(path, "w") as log:
        log.write(json.dumps({"lists": sorted(found.items()), "places": places}) + "\n")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: stopping.append(True))
    role, *rest = sys.argv[1:]
    {"work": work, "read": read}[role](*rest)
