"""Share groups with confluent-kafka's ShareConsumer; see scenario.py."""

import json
import subprocess

from confluent_kafka import AcknowledgeType, Producer, ShareConsumer
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    ResourceType,
)
from scenario import equal, expect, run, until


def prepare(bootstrap, topic, partitions, **configs):
    """Creates a topic, and lets the group of the same name begin with its first record."""
    admin = AdminClient({"bootstrap.servers": bootstrap})
    settings = {"share.auto.offset.reset": "earliest", "share.heartbeat.interval.ms": "200"}
    entries = [
        ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
        for key, value in settings.items()
    ]
    group = ConfigResource(ResourceType.GROUP, topic, incremental_configs=entries)
    admin.incremental_alter_configs([group])[group].result()
    configs = {key.replace("_", "."): value for key, value in configs.items()}
    admin.create_topics([NewTopic(topic, partitions, config=configs)])[topic].result()


def write(bootstrap, topic, values):
    producer = Producer(
        {"bootstrap.servers": bootstrap, "enable.idempotence": True, "compression.type": "zstd"}
    )
    for value in values:
        producer.produce(topic, key=value, value=value, headers={"own": b"header"})
    equal(producer.flush(60), 0, "records that were not written")


def member(bootstrap, topic, **settings):
    settings = {key.replace("_", "."): value for key, value in settings.items()}
    consumer = ShareConsumer({"bootstrap.servers": bootstrap, "group.id": topic, **settings})
    consumer.subscribe([topic])
    return consumer


def poll(consumer):
    messages = list(consumer.poll(0.1))
    expect(not any(m.error() for m in messages), f"errors: {[m.error() for m in messages]}")
    return messages


def commit(consumer):
    failures = [error for error in consumer.commit_sync().values() if error]
    equal(failures, [], "acknowledgements that failed")


def queue(bootstrap, topic):
    """Two members get each record once between them."""
    prepare(bootstrap, topic, 3)
    values = [f"job {number}".encode() for number in range(2000)]
    write(bootstrap, topic, values)
    members = [member(bootstrap, topic) for _ in range(2)]
    got = [[], []]

    def has_all():
        for one, own in zip(members, got):
            own.extend(message.value() for message in poll(one))
            commit(one)
        return len(got[0] + got[1]) >= len(values)

    def both_have_records():
        until(has_all, "all records come")
        if all(got):
            return True
        # The first member has taken everything before the other one had partitions.
        more = [f"job {len(values) + number}".encode() for number in range(100)]
        write(bootstrap, topic, more)
        values.extend(more)
        return False

    until(both_have_records, "both members get records")
    equal(sorted(got[0] + got[1]), sorted(values), "the records")
    # Not earlier: librdkafka 2.16 hangs if it is closed just when its first partitions arrive.
    for one in members:
        one.close()


def letters(bootstrap, topic, verb):
    """What fails comes again, becomes a dead letter, and is sent back by `martlet dead-letters`."""
    dead = f"{topic}-dead"
    prepare(bootstrap, dead, 2)
    prepare(
        bootstrap,
        topic,
        3,
        martlet_dead_letter_topic=dead,
        martlet_retry_max="2",
        martlet_retry_backoff_ms="50",
    )
    write(bootstrap, topic, [b"good", b"bad", b"flaky"])
    consumer = member(bootstrap, topic, share_acknowledgement_mode="explicit")
    verdicts = {b"bad": AcknowledgeType.REJECT, b"flaky": AcknowledgeType.RELEASE}
    seen = []

    def work(count):
        for message in poll(consumer):
            seen.append((message.value().decode(), message.delivery_count()))
            equal(message.headers(), [("own", b"header")], "the headers")
            consumer.acknowledge(message, verdicts.get(message.value(), AcknowledgeType.ACCEPT))
        commit(consumer)
        return len(seen) >= count

    def tool(*arguments, status=0):
        command = [verb, *arguments, "--bootstrap", bootstrap]
        done = subprocess.run(command, capture_output=True, text=True)
        equal(done.returncode, status, f"{' '.join(arguments)}: {done.stderr}")
        return done.stdout + done.stderr

    def listed(*options):
        return [json.loads(line) for line in tool("list", dead, "--json", *options).splitlines()]

    until(lambda: work(5), "five deliveries")
    wanted = [("bad", 1), ("flaky", 1), ("flaky", 2), ("flaky", 3), ("good", 1)]
    equal(sorted(seen), wanted, "the deliveries")
    until(lambda: len(listed()) == 2, "two dead letters")
    found = sorted(listed(), key=lambda letter: letter["deliveries"])
    equal(
        [(one["reason"], one["deliveries"], one["source_topic"], one["group"]) for one in found],
        [("rejected", 1, topic, topic), ("out of tries: released", 3, topic, topic)],
        "the dead letters",
    )
    place = f"{found[0]['partition']}@{found[0]['offset']}"
    expect(place in tool("list", dead), "the table names the letter")
    shown = tool("show", dead, place)
    expect("value     bad\n" in shown and "own=header" in shown, f"show prints {shown}")
    tool("show", dead, "0@99", status=1)
    verdicts.clear()
    seen.clear()
    expect("2 dead letters sent back" in tool("retry", dead, "--all"), "retry sends both")
    expect("no dead letters" in tool("retry", dead, "--all"), "retry sends none twice")
    equal((len(listed()), len(listed("--all"))), (0, 2), "letters that are listed")
    tool("retry", dead, place)
    until(lambda: work(3), "they come again")
    equal(sorted(seen), [("bad", 1), ("bad", 1), ("flaky", 1)], "what was sent back")
    consumer.close()


run({"queue": queue, "letters": letters})
