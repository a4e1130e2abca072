"""A share group whose brokers and members are killed.

Run as a program, this is one member: it writes what it gets and says into a file.
"""

import collections
import json
import random
import subprocess
import sys
import threading
import time

from cluster import BROKERS, IMPATIENT, QUIET, Cluster, Failure, until
from confluent_kafka import AcknowledgeType, KafkaException, Producer, ShareConsumer
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ResourceType,
)

TOPIC = "jobs"
# Seconds; much longer than an election, so that a new leader which forgets locks is found out.
LOCK = 6


def shares(binaries, home, promise, kills, rate, members):
    """A share group works on while brokers and members are killed."""
    with Cluster(binaries, home) as cluster:
        cluster.start()
        cluster.create(TOPIC, partitions=3)
        configure(cluster)
        writer = Writer(cluster, rate)
        paths, processes = [], []

        def start():
            paths.append(home / f"member{len(paths)}.lines")
            paths[-1].touch()
            processes.append(subprocess.Popen([sys.executable, "-B", __file__, paths[-1]]))

        try:
            for _ in range(members):
                start()
            until("the group works", lambda: any(path.stat().st_size for path in paths))
            for _ in range(kills):
                name = random.choice(BROKERS)
                cluster.kill(name)
                if random.random() < 0.5:
                    killed = processes.pop(random.randrange(members))
                    killed.kill()
                    killed.wait()
                    start()
                time.sleep(random.uniform(0.2, 1.5))
                cluster.start(name)
                time.sleep(random.uniform(0.5, 1.5))
            written = writer.finish()
            try:
                until("all is accepted", lambda: not missing(written, read(paths)), 90, 1)
            except Failure:
                pass
        finally:
            writer.is_running = False
            for process in processes:
                process.kill()
                process.wait()
        judge(written, read(paths), kills, promise)
        cluster.stop()
        damage = cluster.damage()
        promise("the logs of all replicas are whole and alike", damage[:3] or "yes", not damage)


def configure(cluster):
    settings = {
        "share.auto.offset.reset": "earliest",
        "share.record.lock.duration.ms": LOCK * 1000,
        "share.delivery.count.limit": 1000,
        "share.heartbeat.interval.ms": 500,
        "share.session.timeout.ms": 5000,
    }
    entries = [
        ConfigEntry(key, str(value), incremental_operation=AlterConfigOpType.SET)
        for key, value in settings.items()
    ]
    group = ConfigResource(ResourceType.GROUP, TOPIC, incremental_configs=entries)
    admin = AdminClient(cluster.client, logger=QUIET)
    admin.incremental_alter_configs([group])[group].result()


class Writer:
    """Writes so many records a second; each says when it was sent."""

    def __init__(self, cluster, rate):
        self.producer = Producer({**cluster.client, "enable.idempotence": True}, logger=QUIET)
        self.written, self.is_running = set(), True
        self.thread = threading.Thread(target=self.write, args=(rate,), daemon=True)
        self.thread.start()

    def write(self, rate):
        begin, count = time.monotonic(), 0
        while self.is_running:
            while count < (time.monotonic() - begin) * rate:
                value = repr(time.monotonic())
                self.producer.produce(TOPIC, value, partition=count % 3, on_delivery=self.note)
                count += 1
            self.producer.poll(0.01)

    def note(self, error, message):
        if not error:
            self.written.add((message.partition(), message.offset()))

    def finish(self):
        """The places of all records that were acknowledged."""
        self.is_running = False
        self.thread.join()
        self.producer.flush(60)
        return self.written


def read(paths):
    """The deliveries of each record: when it came, what its member said and when, and whether
    the member heard that this counts."""
    records = collections.defaultdict(list)
    for path in paths:
        held = []
        # A member may have been killed within its last line.
        for line in path.read_text().split("\n")[:-1]:
            event, moment, content = json.loads(line)
            if event == "got":
                held = [{"got": moment, "verdict": None, **one} for one in content]
                for one in held:
                    records[one["partition"], one["offset"]].append(one)
            elif event == "says":
                for one, verdict in zip(held, content):
                    one.update(verdict=verdict, said=moment)
            else:
                for one in held:
                    one["counts"] = one["partition"] in content
    return records


def missing(written, records):
    return [
        place for place in written if not any(one["verdict"] == "accept" for one in records[place])
    ]


def too_early(deliveries):
    """Whether a record came while an earlier delivery must still have had its lock.

    No lock begins before its record was sent, or before the lock before it has ended.
    """
    by_count = {one["count"]: one for one in deliveries}
    if len(by_count) < len(deliveries):
        return True
    free = deliveries[0]["sent"]
    for count in range(1, max(by_count) + 1):
        one = by_count.get(count, {})
        if one and one["got"] < free - 0.002:
            return True
        free = min(free + LOCK, one["said"]) if one.get("verdict") == "release" else free + LOCK
    return False


def judge(written, records, kills, promise):
    lost = missing(written, records)
    delivered = {place: all for place, all in records.items() if all}
    again = sum(len(all) > 1 for all in delivered.values())
    promise(
        "every record is accepted at least once",
        f"{len(written) - len(lost)} of {len(written)} over {kills} kills {sorted(lost)[:5] or ''}",
        bool(written) and not lost,
    )
    early = [place for place, all in delivered.items() if too_early(all)]
    promise(
        "no record is with two members within a lock",
        f"{len(early)} of {again} that came more than once {early[:5] or ''}",
        again > 0 and not early,
    )
    back = [
        place
        for place, all in delivered.items()
        for one in all
        if one["verdict"] == "accept" and one.get("counts")
        if any(later["count"] > one["count"] for later in all)
    ]
    promise("no record comes again once its acceptance was confirmed", len(back), not back)


def work(path):
    """Accepts most records and releases some, after a moment's work."""
    settings = {**IMPATIENT, "group.id": TOPIC, "share.acknowledgement.mode": "explicit"}
    consumer = ShareConsumer({**settings, "log_level": 0})
    consumer.subscribe([TOPIC])
    verdicts = {"accept": AcknowledgeType.ACCEPT, "release": AcknowledgeType.RELEASE}
    with open(path, "a", buffering=1) as lines:

        def note(event, content):
            lines.write(json.dumps([event, time.monotonic(), content]) + "\n")

        while True:
            try:
                messages = [message for message in consumer.poll(0.5) if not message.error()]
            except KafkaException:
                continue
            if not messages:
                continue
            note("got", [describe(message) for message in messages])
            time.sleep(random.uniform(0, 0.2))
            said = ["release" if random.random() < 0.02 else "accept" for _ in messages]
            note("says", said)
            for message, verdict in zip(messages, said):
                consumer.acknowledge(message, verdicts[verdict])
            try:
                results = consumer.commit_sync(5)
            except KafkaException:
                continue
            note("heard", [place.partition for place, error in results.items() if not error])


def describe(message):
    return {
        "partition": message.partition(),
        "offset": message.offset(),
        "count": message.delivery_count(),
        "sent": float(message.value()),
    }


if __name__ == "__main__":
    work(sys.argv[1])
