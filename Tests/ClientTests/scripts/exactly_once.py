"""Consume, transform, produce: what must go through each input once, whatever dies.

    exactly_once.py feed BOOTSTRAP SOURCE LOG           writes numbered inputs until SIGTERM
    exactly_once.py confluent BOOTSTRAP SOURCE TARGET NAME LOG    works until SIGTERM
    exactly_once.py aiokafka BOOTSTRAP SOURCE TARGET NAME LOG     the same for the partition NAME
    exactly_once.py judge BOOTSTRAP SOURCE TARGET       compares the topics, exits 1 if they differ

LOG gets a line for each batch or transaction that is confirmed: `C TIME COUNT`, in ms of
CLOCK_MONOTONIC. A worker ends by itself when another one has taken its place, or when its client
says that it cannot go on; whoever has started it starts another one.

With confluent the workers share the partitions as a group, whose generation fences them (KIP-447);
with aiokafka each partition has a transactional id of its own, which does the same.
"""

import asyncio
import collections
import faulthandler
import signal
import sys
import time

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)

GROUP = "exactly-once"
PATIENCE = 30
BATCH = 100
TRANSACTION_MS = 15_000

stopping = []


def note(log, count):
    log.write(f"C {time.clock_gettime_ns(time.CLOCK_MONOTONIC) // 1_000_000} {count}\n")


def quick(bootstrap, **more):
    """Settings of a librdkafka client that notices soon when a broker has died.

    A consumer whose partition seems to have a new leader asks that one where the epoch before has
    ended. If the leader is dead, it asks again until it comes back: it looks for another leader
    only when it refreshes its metadata, every 5 minutes by default.
    """
    return {
        "bootstrap.servers": bootstrap,
        "retry.backoff.ms": 50,
        "reconnect.backoff.ms": 20,
        "reconnect.backoff.max.ms": 200,
        "topic.metadata.refresh.fast.interval.ms": 50,
        "topic.metadata.refresh.interval.ms": 1_000,
        "socket.connection.setup.timeout.ms": 1_000,
        "socket.timeout.ms": 10_000,
        **more,
    }


def reader(bootstrap, **more):
    return Consumer(
        quick(
            bootstrap,
            **{
                "group.id": GROUP,
                "isolation.level": "read_committed",
                "enable.auto.commit": False,
                "auto.offset.reset": "earliest",
                "session.timeout.ms": 6_000,
                "heartbeat.interval.ms": 500,
                "fetch.wait.max.ms": 100,
                **more,
            },
        )
    )


def feed(bootstrap, source, path):
    log = open(path, "w", buffering=1)
    client = Producer(quick(bootstrap, **{"enable.idempotence": True, "linger.ms": 5}))
    lost = []
    number = 0
    while not stopping:
        for _ in range(20):
            client.produce(
                source,
                b"%d" % number,
                b"%d" % (number % 97),
                on_delivery=lambda error, _: error and lost.append(error),
            )
            number += 1
        client.poll(0)
        note(log, number)
        time.sleep(0.1)
    left = client.flush(120)
    sys.exit(f"{left} inputs without an answer, {lost[:3]}" if left or lost else 0)


class Batch:
    """The inputs that a group member has read and not committed yet."""

    def __init__(self, consumer, source):
        self.consumer = consumer
        self.messages = []
        # An assignment can follow another without a revocation, and begins at what is committed.
        consumer.subscribe(
            [source], on_assign=self.forget, on_revoke=self.forget, on_lost=self.forget
        )

    def forget(self, *_):
        """Whoever gets the partitions next reads these again."""
        self.messages = []

    def fill(self):
        deadline = time.monotonic() + 0.2
        while len(self.messages) < BATCH and time.monotonic() < deadline and not stopping:
            message = self.consumer.poll(0.05)
            if message is None:
                continue
            if message.error():
                # Such errors pass: the library asks again by itself.
                continue
            self.messages.append(message)
        return self.messages

    def ends(self):
        """Where the group is to go on."""
        offsets = {}
        for message in self.messages:
            offsets[message.topic(), message.partition()] = message.offset() + 1
        return [TopicPartition(*place, offset) for place, offset in offsets.items()]

    def rewind(self):
        """Goes back to what the group has committed."""
        self.messages = []
        places = self.consumer.assignment()
        for place in self.consumer.committed(places, timeout=PATIENCE) if places else []:
            offset = place.offset if place.offset >= 0 else OFFSET_BEGINNING
            self.consumer.seek(TopicPartition(place.topic, place.partition, offset))


def again(call, *arguments):
    """Calls until the answer is no call to try again."""
    deadline = time.monotonic() + 2 * PATIENCE
    while True:
        try:
            return call(*arguments, PATIENCE)
        except KafkaException as failure:
            if not failure.args[0].retriable() or time.monotonic() > deadline:
                raise


def send_offsets(producer, offsets, metadata):
    """Adds offsets to the transaction; ends the process if librdkafka never returns.

    It waits for ever, whatever its timeout, for a group coordinator that it remembers and that the
    metadata no longer name (librdkafka's issues 5456 and 5511). The transaction has timed out by
    then, and the next worker has to get on like any other.
    """
    faulthandler.dump_traceback_later(TRANSACTION_MS / 1_000, exit=True)
    try:
        again(producer.send_offsets_to_transaction, offsets, metadata)
    finally:
        faulthandler.cancel_dump_traceback_later()


def confluent(bootstrap, source, target, name, path):
    log = open(path, "a", buffering=1)
    producer = Producer(
        quick(
            bootstrap,
            **{
                "transactional.id": name,
                "transaction.timeout.ms": TRANSACTION_MS,
                "message.timeout.ms": TRANSACTION_MS,
                "linger.ms": 2,
            },
        )
    )
    again(producer.init_transactions)
    consumer = reader(bootstrap)
    batch = Batch(consumer, source)
    while not stopping:
        messages = batch.fill()
        if not messages:
            continue
        try:
            producer.begin_transaction()
            for message in messages:
                producer.produce(target, message.value(), message.key())
            metadata = consumer.consumer_group_metadata()
            send_offsets(producer, batch.ends(), metadata)
            again(producer.commit_transaction)
            note(log, len(messages))
            batch.messages = []
        except KafkaException as failure:
            error = failure.args[0]
            print(f"{time.monotonic():.3f} {name}: {error!r}", flush=True)
            if not error.txn_requires_abort():
                raise
            again(producer.abort_transaction)
            batch.rewind()
    consumer.close()


async def aiokafka(bootstrap, source, target, name, path):
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
    from aiokafka import TopicPartition as Place

    log = open(path, "a", buffering=1)
    producer = AIOKafkaProducer(
        bootstrap_servers=bootstrap,
        transactional_id=f"{GROUP}-{name}",
        transaction_timeout_ms=TRANSACTION_MS,
        request_timeout_ms=10_000,
        linger_ms=2,
    )
    # This ends what another worker has begun: only then do the group's offsets count.
    await asyncio.wait_for(producer.start(), 2 * PATIENCE)
    consumer = AIOKafkaConsumer(
        bootstrap_servers=bootstrap,
        group_id=GROUP,
        isolation_level="read_committed",
        enable_auto_commit=False,
        auto_offset_reset="earliest",
        request_timeout_ms=10_000,
        fetch_max_wait_ms=100,
    )
    await asyncio.wait_for(consumer.start(), 2 * PATIENCE)
    place = Place(source, int(name))
    consumer.assign([place])
    while not stopping:
        messages = (await consumer.getmany(place, timeout_ms=200, max_records=BATCH)).get(place)
        if not messages:
            continue

        async def transact():
            async with producer.transaction():
                for message in messages:
                    await producer.send(target, message.value, message.key)
                ends = {place: messages[-1].offset + 1}
                await producer.send_offsets_to_transaction(ends, GROUP)

        # A library that hangs is restarted, like one that fails.
        await asyncio.wait_for(transact(), 2 * PATIENCE)
        note(log, len(messages))
    await consumer.stop()
    await producer.stop()


def read_all(bootstrap, topic):
    """Every committed value of a topic, and how often it is there."""
    client = reader(bootstrap, **{"group.id": "judge", "enable.partition.eof": True})
    partitions = client.list_topics(topic, timeout=PATIENCE).topics[topic].partitions
    client.assign([TopicPartition(topic, number, OFFSET_BEGINNING) for number in partitions])
    found, ended = collections.Counter(), set()
    while len(ended) < len(partitions):
        message = client.poll(PATIENCE)
        if message is None:
            sys.exit(f"{topic} cannot be read to its end")
        if message.error() is None:
            found[message.value()] += 1
        elif message.error().code() == KafkaError._PARTITION_EOF:
            ended.add(message.partition())
    client.close()
    return found


def judge(bootstrap, source, target):
    inputs = read_all(bootstrap, source)
    deadline = time.monotonic() + 90
    while True:
        outputs = read_all(bootstrap, target)
        missing, more = inputs - outputs, outputs - inputs
        if more:
            sys.exit(f"{len(more)} inputs came out too often, such as {list(more)[:5]}")
        if not missing:
            break
        if time.monotonic() > deadline:
            sys.exit(f"{len(missing)} of {len(inputs)} did not come out: {list(missing)[:5]}")
        time.sleep(0.5)
    print(f"each of {len(inputs)} inputs came out once")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: stopping.append(True))
    role, *rest = sys.argv[1:]
    roles = {"feed": feed, "confluent": confluent, "aiokafka": aiokafka, "judge": judge}
    result = roles[role](*rest)
    if asyncio.iscoroutine(result):
        asyncio.run(result)
