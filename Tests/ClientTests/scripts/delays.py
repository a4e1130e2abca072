"""Delays, retries and half messages, from libraries that know nothing of them."""

import time

import confluent_kafka
import kafka
from confluent_kafka.admin import AdminClient, NewTopic

from scenario import equal, expect, run, until


def create(bootstrap, topic, **configs):
    configs = {f"martlet.{key.replace('_', '.')}": value for key, value in configs.items()}
    new = NewTopic(topic, 1, 3, config={"martlet.delay.enable": "true", **configs})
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


def halves(bootstrap, topic):
    """The check-back `echo` of the brokers answers with the first word of a name."""
    create(bootstrap, topic, half_check="echo", half_check_ms="100", half_check_max="1000")
    client = Confluent(bootstrap, topic)
    names = b"rollback-1", b"unknown-2", b"unknown-3", b"commit-4"
    client.write(*((name, {"martlet-prepare": name}) for name in names))
    equal(client.read()[0], b"commit-4", "what the check-back has committed")
    client.write((None, {"martlet-rollback": b"unknown-2"}), (None, {"martlet-commit": b"unknown-3"}))
    equal(client.read()[0], b"unknown-3", "what the producer has committed")


run({"mixed": mixed, "refused": refused, "retries": retries, "halves": halves})
