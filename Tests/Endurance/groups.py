"""Consumer groups of the new protocol: how long partitions rest, and what a coordinator's death does."""

import collections
import itertools
import random
import threading
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from cluster import BOOTSTRAP, IMPATIENT, QUIET, Cluster, until
from retention import java_hash

GROUP = TOPIC = "readers"


class Readers:
    """The members of one group; a thread polls them in turn and notes who reads what."""

    def __init__(self, partitions, settings):
        self.partitions, self.settings = partitions, settings
        self.members, self.owners, self.numbers = {}, {}, itertools.count()
        self.faults, self.values = [], collections.Counter()
        # Who has given up which partition; since when each one rests; how long others have rested.
        self.revoked, self.resting, self.pauses = [], {}, []
        self.lock, self.is_running = threading.Lock(), True
        self.thread = threading.Thread(target=self.poll, daemon=True)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.is_running = False
        self.thread.join()
        closing = [threading.Thread(target=member.close) for member in self.members.values()]
        for step in (threading.Thread.start, threading.Thread.join):
            for thread in closing:
                step(thread)

    def poll(self):
        while self.is_running:
            with self.lock:
                for member in self.members.values():
                    for message in member.consume(1000, 0):
                        self.take(message)
            time.sleep(0.01)

    def take(self, message):
        if message.error():
            # The others tell of brokers that are away.
            if message.error().fatal():
                self.faults.append(str(message.error()))
            return
        self.values[message.value()] += 1
        if message.partition() in self.resting:
            self.pauses.append(time.monotonic() - self.resting.pop(message.partition()))

    def join(self):
        number = next(self.numbers)

        def assigned(_, places):
            for place in places:
                if self.owners.setdefault(place.partition, number) != number:
                    self.faults.append(f"partition {place.partition} has two readers")

        def revoked(_, places):
            for place in places:
                self.owners.pop(place.partition, None)
                self.revoked.append((number, place.partition))
                self.resting.setdefault(place.partition, time.monotonic())

        def lost(member, places):
            self.faults.append(f"member {number} was thrown out")
            revoked(member, places)

        settings = {"group.id": GROUP, "group.protocol": "consumer", "auto.offset.reset": "earliest"}
        member = Consumer({**settings, **self.settings}, logger=QUIET)
        member.subscribe([TOPIC], on_assign=assigned, on_revoke=revoked, on_lost=lost)
        with self.lock:
            self.members[number] = member

    def leave(self):
        """The oldest member leaves."""
        with self.lock:
            member = self.members.pop(min(self.members))
        member.close()

    def settle(self):
        """Waits until the partitions are shared out equally; returns how long that took."""

        def is_even():
            with self.lock:
                counts = collections.Counter(self.owners.values())
                held = [counts[number] for number in self.members]
            return sum(held) == self.partitions and max(held) - min(held) <= 1

        return until("all partitions have their readers", is_even, 120, 0.02)[1]

    def change(self, step):
        """Takes a step in a group at rest. Returns the pauses of the partitions that have moved,
        and how often one was taken from a member and given back to it."""
        with self.lock:
            before = dict(self.owners)
            self.revoked.clear()
            self.pauses.clear()
        step()
        self.settle()
        until("all partitions are read", lambda: not self.resting)
        needless = [p for number, p in self.revoked if before[p] == self.owners[p] == number]
        return list(self.pauses), len(needless)


def rebalance(binaries, home, promise, members, partitions, changes):
    """A group of so many MEMBERS reads so many PARTITIONS; so many CHANGES join it, and leave."""
    with Cluster(binaries, home, offsets_topic_partitions=3) as cluster:
        cluster.start()
        cluster.create(TOPIC, partitions)
        producer = Producer(IMPATIENT, logger=QUIET)
        for partition in range(partitions):
            producer.produce(TOPIC, b"%d" % partition, partition=partition)
        producer.flush(120)
        # Half of the partitions have a committed offset; for the others a new reader asks the leader.
        committer = Consumer({**IMPATIENT, "group.id": GROUP}, logger=QUIET)
        offsets = [TopicPartition(TOPIC, partition, 0) for partition in range(0, partitions, 2)]
        committer.commit(offsets=offsets, asynchronous=False)
        committer.close()
        # Nothing more is committed, so each new reader of a partition gets its one record: a pause
        # lasts from when the partition is given up until then. All times are the defaults.
        with Readers(partitions, {"bootstrap.servers": BOOTSTRAP, "enable.auto.commit": False}) as group:
            for _ in range(members - changes):
                group.join()
            group.settle()
            until("all is read", lambda: len(group.values) == partitions and not group.resting)
            joins = [group.change(group.join) for _ in range(changes)]
            leaves = [group.change(group.leave) for _ in range(changes)]
            faults = list(group.faults)
        needless = sum(count for _, count in joins + leaves)
        promise(
            "a partition that stays with its member pauses for 0 ms",
            f"{needless} were taken away in {2 * changes} rebalances of {members} members with"
            f" {partitions} partitions",
            not needless,
        )
        for when, outcomes in (("joins", joins), ("leaves", leaves)):
            pauses = [pause for some, _ in outcomes for pause in some]
            promise(
                f"a partition that moves pauses for less than 1 s when a member {when}",
                f"{max(pauses) * 1000:.0f} ms, the longest of {len(pauses)}",
                max(pauses) < 1,
            )
        promise("no partition has two readers, nobody is thrown out", faults or "so it is", not faults)


def coordinators(binaries, home, promise, kills):
    """The coordinator of a group gets so many KILLS while members come and go."""
    partitions, offsets_partitions, written = 12, 3, set()
    with Cluster(binaries, home, offsets_topic_partitions=offsets_partitions) as cluster:
        cluster.start()
        cluster.create(TOPIC, partitions)
        producer = Producer({**IMPATIENT, "enable.idempotence": True}, logger=QUIET)
        numbers, times = itertools.count(), []

        def write():
            for partition in range(partitions):
                producer.produce(
                    TOPIC,
                    b"%d" % next(numbers),
                    partition=partition,
                    on_delivery=lambda error, message: error or written.add(message.value()),
                )
            producer.poll(0)

        settings = {"auto.commit.interval.ms": 200, "fetch.wait.max.ms": 100}
        with Readers(partitions, {**IMPATIENT, **settings}) as group:
            for _ in range(4):
                group.join()
            group.settle()
            for kill in range(kills):
                cluster.in_step("__consumer_offsets", offsets_partitions)
                topics = AdminClient(IMPATIENT, logger=QUIET).list_topics("__consumer_offsets", 30)
                place = java_hash(GROUP) % offsets_partitions
                name = f"broker{topics.topics['__consumer_offsets'].partitions[place].leader}"
                write()
                (group.leave if kill % 2 else group.join)()
                # Somewhere in the rebalance.
                time.sleep(random.uniform(0, 0.3))
                cluster.kill(name)
                write()
                times.append(group.settle())
                cluster.start(name)
                cluster.in_step(TOPIC, partitions)
            producer.flush(60)
            until("all records are read", lambda: written <= set(group.values))
            faults, again = list(group.faults), sum(group.values.values()) - len(group.values)
        promise(
            "no partition has two readers, nobody is thrown out",
            faults or f"so it is after {kills} kills; the slowest rebalance took {max(times):.1f} s",
            not faults,
        )
        promise(
            "every record is read",
            f"{len(written)} of {2 * kills * partitions}; {again} were read again",
            len(written) == 2 * kills * partitions,
        )
