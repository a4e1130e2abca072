"""Delays, retries and half messages, from libraries that know nothing of them."""

import pathlib
import random
import re
import subprocess
import time
import types

import confluent_kafka
import kafka
from confluent_kafka.admin import AdminClient, NewTopic

from scenario import equal, expect, run, until


def create(bootstrap, topic, bytes_max=1 << 20, **configs):
    configs = {f"martlet.{key.replace('_', '.')}": value for key, value in configs.items()}
    new = NewTopic(topic, 1, 3, config={"martlet.delay.enable": "true", "max.message.bytes": str(bytes_max), **configs})
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([new])[topic].result(timeout=60)


class Confluent:
    """An idempotent producer and a classic consumer of librdkafka."""

    def __init__(self, bootstrap, topic, codec="none"):
        self.topic, self.errors = topic, []
        common = {"bootstrap.servers": bootstrap}
        self.producer = confluent_kafka.Producer(
            {**common, "enable.idempotence": True, "compression.type": codec, "linger.ms": 500}
        )
        self.consumer = confluent_kafka.Consumer({**common, "group.id": topic})
        self.consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])

    def write(self, *records):
        """Writes values with their headers, as one batch."""
        for value, headers in records:
            self.producer.produce(
                self.topic, value, None, 0, lambda error, _: self.errors.append(error), headers=headers
            )
        equal(self.producer.flush(60), 0, "unacknowledged")

    def read(self):
        message = until(lambda: self.consumer.poll(1), "a message comes")
        equal(message.error(), None, "error")
        return message.value(), dict(message.headers() or [])


class KafkaPython:
    """The same of kafka-python."""

    def __init__(self, bootstrap, topic, codec):
        self.topic = topic
        self.producer = kafka.KafkaProducer(bootstrap_servers=bootstrap, compression_type=codec, linger_ms=500)
        self.consumer = kafka.KafkaConsumer(bootstrap_servers=bootstrap, auto_offset_reset="earliest")
        self.consumer.assign([kafka.TopicPartition(topic, 0)])

    def write(self, *records):
        sent = [self.producer.send(self.topic, value, headers=list(headers.items())) for value, headers in records]
        self.producer.flush(60)
        for future in sent:
            future.get(60)

    def read(self):
        found = until(lambda: self.consumer.poll(1000, max_records=1), "a message comes")
        record = next(iter(found.values()))[0]
        return record.value, dict(record.headers)


def mixed(bootstrap, topic, library, codec):
    """Batches of plain and delayed records, and of delayed ones alone."""
    create(bootstrap, topic)
    client = {"confluent": Confluent, "kafka-python": KafkaPython}[library](bootstrap, topic, codec)
    # Long enough to be compressed.
    first, plain, second, last = (name * 100 for name in (b"first", b"plain", b"second", b"last"))
    client.write((b"never", {"martlet-delay": b"1d"}))
    client.write((second, {"martlet-delay": b"300"}), (plain, {}), (first, {"martlet-delay": b"100ms"}))
    for wanted in plain, first, second:
        value, headers = client.read()
        equal(value, wanted, "value")
        expect(time.time() * 1000 >= int(headers.get("martlet-due-at", 0)), "it has come early")
    client.write((last, {}))
    equal(client.read(), (last, {}), "the record after them")


def refused(bootstrap, topic):
    create(bootstrap, topic)
    client = Confluent(bootstrap, topic)
    client.write((b"bad", {"martlet-delay": b"soon"}))
    equal(client.errors[0].code(), confluent_kafka.KafkaError.INVALID_RECORD, "error")
    client.write((b"good", {"martlet-delay": b"1"}))
    equal(client.read()[0], b"good", "value")


def retries(bootstrap, topic):
    create(bootstrap, f"{topic}-dead")
    create(bootstrap, topic, retry_max="2", retry_backoff_ms="50", dead_letter_topic=f"{topic}-dead")
    client = Confluent(bootstrap, topic)
    client.write((b"job", {"own": b"header"}))
    for count in b"1", b"2", b"3":
        value, headers = client.read()
        equal(headers.get("martlet-delivery-count", b"1"), count, "count")
        client.write((value, {**headers, "martlet-retry": b"fault " + count}))
    value, headers = Confluent(bootstrap, f"{topic}-dead").read()
    equal((value, headers["own"]), (b"job", b"header"), "the dead letter")
    equal(headers["martlet-dead-letter-reason"], b"fault 3", "reason")
    equal(headers["martlet-dead-letter-topic"], topic.encode(), "origin")
    equal(len(headers["martlet-retry-history"].splitlines()), 3, "lines of history")


def manual(bootstrap, topic):
    """The example of martlet-delays(7) commits only what the broker has taken back."""
    page = (pathlib.Path(__file__).resolve().parents[3] / "systemd/man/martlet-delays.7").read_text()
    example = re.search(r"^headers = .*?(?=^\.fi)", page, re.M | re.S)[0].replace("\\-", "-")
    create(bootstrap, topic, bytes_max=2000, retry_backoff_ms="600000")
    client = Confluent(bootstrap, topic)
    committed, refusals = [], []
    consumer = types.SimpleNamespace(commit=lambda message: committed.append(len(message.value())))
    # The second one fits into the topic, but not with another header.
    for size in 10, 1920:
        client.write((b"x" * size, {}))
        message = until(lambda: client.consumer.poll(1), "a message comes")
        try:
            exec(example, {"message": message, "producer": client.producer, "consumer": consumer})
        except RuntimeError:
            refusals.append(size)
    equal((committed, refusals), ([10], [1920]), "what is committed and what is refused")


def halves(bootstrap, topic):
    """The check-back `echo` of the brokers answers with the first word of a name."""
    create(bootstrap, topic, half_check="echo", half_check_ms="100", half_check_max="1000")
    client = Confluent(bootstrap, topic)
    names = b"rollback-1", b"unknown-2", b"unknown-3", b"commit-4"
    client.write(*((name, {"martlet-prepare": name}) for name in names))
    equal(client.read()[0], b"commit-4", "what the check-back has committed")
    client.write((None, {"martlet-rollback": b"unknown-2"}), (None, {"martlet-commit": b"unknown-3"}))
    equal(client.read()[0], b"unknown-3", "what the producer has committed")


def letters(bootstrap, topic, dead_letters, delayed):
    """`retry --all` leaves out half messages and letters that are too large, and sends the rest."""

    def tool(*command, status=0):
        done = subprocess.run([*command, "--bootstrap", bootstrap], capture_output=True, text=True)
        equal(done.returncode, status, f"{command}: {done.stderr}")
        return done.stdout + done.stderr

    def says(text, *words):
        expect(all(word in text for word in words), f"{words} are not all in: {text}")

    dead = f"{topic}-dead"
    create(bootstrap, topic, bytes_max=2000, half_check_ms="100", half_check_max="1", dead_letter_topic=dead)
    client = Confluent(bootstrap, topic)
    client.write((b"half", {"martlet-prepare": b"order-7"}))
    until(lambda: re.search(r"dead .* order-7", tool(delayed, "list", topic)), "it is dead, and has its name")
    says(tool(dead_letters, "list", topic), "no dead letters", dead)
    says(tool(dead_letters, "retry", topic, "--all"), "no dead letters", dead)
    create(bootstrap, dead)
    store = Confluent(bootstrap, dead)
    equal(store.read()[0], b"half", "the first letter")
    history = {"reason": "failed", "topic": topic, "partition": "0"}
    headers = {f"martlet-dead-letter-{name}": text for name, text in history.items()}
    store.write((random.Random(1).randbytes(3000), headers), (b"x" * 3000, headers), (b"small", headers))
    said = tool(dead_letters, "retry", dead, "--all", status=1)
    says(said, "is refused by", "2 dead letters sent back", "left out", "martlet dead-letters retry: 1 dead")
    equal({client.read()[0], client.read()[0]}, {b"x" * 3000, b"small"}, "what fits, compressed or not")
    listed = tool(dead_letters, "list", dead)
    expect("order-7" in listed and "failed" not in listed, f"only the half message waits: {listed}")
    says(tool(dead_letters, "retry", dead, "--all", "--commit-half-messages"), "sent back")
    equal(client.read()[0], b"half", "what was committed")
    says(tool(dead_letters, "retry", dead, "--all", "--commit-half-messages"), "no dead letters")


run({"mixed": mixed, "refused": refused, "retries": retries, "halves": halves, "manual": manual, "letters": letters})
