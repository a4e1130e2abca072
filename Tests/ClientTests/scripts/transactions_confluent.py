"""What librdkafka's documentation says of transactions, against a Martlet cluster."""

import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import OFFSET_BEGINNING, KafkaError, KafkaException, TopicPartition

from scenario import PATIENCE, Failed, equal, expect, records, run, until
from with_confluent import consumer, create, pairs, producer, read, transactional

FENCED = (KafkaError._FENCED, KafkaError.PRODUCER_FENCED, KafkaError.INVALID_PRODUCER_EPOCH)


def write(client, topic, items):
    """Writes records of the transaction under way, and waits until they are in the log."""
    for key, value in items:
        client.produce(topic, value, key, 0)
    equal(client.flush(PATIENCE), 0, "unsent messages")


def transact(client, topic, items, commits=True):
    client.begin_transaction()
    write(client, topic, items)
    (client.commit_transaction if commits else client.abort_transaction)(PATIENCE)


def reader(bootstrap, topic, isolation="read_committed", **more):
    client = consumer(bootstrap, **{"isolation.level": isolation, **more})
    client.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    return client


def reads(bootstrap, topic, wanted, isolation="read_committed", **more):
    """Expects that exactly these records are there for a consumer."""
    client = reader(bootstrap, topic, isolation, **{"enable.partition.eof": True, **more})
    found = []
    while True:
        message = client.poll(PATIENCE)
        expect(message is not None, f"{len(found)} of {len(wanted)} are there for {isolation}")
        if message.error() is None:
            found.append(message)
            continue
        equal(message.error().code(), KafkaError._PARTITION_EOF, "what the consumer is told")
        # An end before that is one where the last marker has not come yet.
        if len(found) >= len(wanted):
            break
    client.close()
    equal(pairs(found), wanted, f"what is {isolation}")


def end(bootstrap, topic, isolation):
    """The end of partition 0 for a consumer."""
    client = consumer(bootstrap, **{"isolation.level": isolation})
    high = client.get_watermark_offsets(TopicPartition(topic, 0), timeout=PATIENCE)[1]
    client.close()
    return high


def ends(bootstrap, topic, isolation, wanted):
    """Waits for an end: a commit is certain before its marker is in every partition."""
    what = f"the end for {isolation} is {wanted}"
    until(lambda: end(bootstrap, topic, isolation) == wanted, what)


def refuses(call, *arguments):
    """Expects a call to fail, and returns the error."""
    try:
        call(*arguments)
    except KafkaException as refusal:
        return refusal.args[0]
    raise Failed(f"{call.__name__}{arguments} was allowed")


def outcomes(bootstrap, topic, codec):
    """Batches of every codec, most of them larger than what a consumer fetches at a time."""
    create(bootstrap, topic)
    client = transactional(bootstrap, topic, **{"compression.type": codec})
    committed, everything = [], []
    for number, commits in enumerate([True, False, True, False, False, True]):
        items = [(b"%d" % i, os.urandom(9_000)) for i in range(20)]
        transact(client, topic, items, commits)
        everything += items
        committed += items if commits else []
    small = {"fetch.message.max.bytes": 1_000}
    reads(bootstrap, topic, committed, **small)
    reads(bootstrap, topic, everything, "read_uncommitted", **small)


def misuse(bootstrap, topic):
    create(bootstrap, topic)
    client = producer(bootstrap, **{"transactional.id": topic})
    equal(refuses(client.begin_transaction).code(), KafkaError._STATE, "a beginning too early")
    client = transactional(bootstrap, topic)
    equal(refuses(client.commit_transaction, 5).code(), KafkaError._STATE, "a commit of nothing")
    equal(refuses(client.produce, topic, b"x").code(), KafkaError._STATE, "a record too early")
    client.begin_transaction()
    equal(refuses(client.begin_transaction).code(), KafkaError._STATE, "a second beginning")
    write(client, topic, records(1, "misuse"))
    client.commit_transaction(PATIENCE)
    reads(bootstrap, topic, records(1, "misuse"))


def fencing(bootstrap, topic):
    """Who begins with the same id ends what the one before has begun."""
    create(bootstrap, topic)
    old = transactional(bootstrap, topic)
    old.begin_transaction()
    write(old, topic, records(3, "old"))
    new = transactional(bootstrap, topic)
    equal(end(bootstrap, topic, "read_committed"), 4, "the end behind the aborted records")
    transact(new, topic, records(3, "new"))
    old.produce(topic, b"late", partition=0)
    error = refuses(old.commit_transaction, PATIENCE)
    if error.txn_requires_abort():
        error = refuses(old.abort_transaction, PATIENCE)
    expect(error.fatal() and error.code() in FENCED, f"the fenced producer is told {error!r}")
    transact(new, topic, records(3, "newer"))
    reads(bootstrap, topic, records(3, "new") + records(3, "newer"))


def recovery(bootstrap, topic):
    """A producer goes on after a record that can never be written (KIP-360)."""
    create(bootstrap, topic)
    client = transactional(bootstrap, topic, **{"message.max.bytes": 10_000_000})
    transact(client, topic, records(3, "before"))
    for number in range(3):
        client.begin_transaction()
        client.produce(topic, b"small", partition=0)
        client.flush(PATIENCE)
        client.produce(topic, os.urandom(2_000_000), partition=0)
        error = refuses(client.commit_transaction, PATIENCE)
        expect(error.txn_requires_abort() and not error.fatal(), f"{number}: {error!r}")
        client.abort_transaction(PATIENCE)
        # The library goes on behind the sequence number of what was refused, with any broker. It
        # gets a new epoch, and numbers from 0, when it has aborted that transaction as well.
        error = refuses(transact, client, topic, records(3, "gap"))
        equal(error.code(), KafkaError.OUT_OF_ORDER_SEQUENCE_NUMBER, f"{number}: the gap")
        expect(error.txn_requires_abort() and not error.fatal(), f"{number}: {error!r}")
        client.abort_transaction(PATIENCE)
        transact(client, topic, records(3, number))
    wanted = [item for tag in ("before", 0, 1, 2) for item in records(3, tag)]
    reads(bootstrap, topic, wanted)


def empty(bootstrap, topic):
    create(bootstrap, topic)
    client = transactional(bootstrap, topic)
    for number in range(10):
        transact(client, topic, [], number % 2 == 0)
    transact(client, topic, records(1, "empty"))
    # A record and its marker: transactions without records leave nothing.
    ends(bootstrap, topic, "read_uncommitted", 2)
    reads(bootstrap, topic, records(1, "empty"))


def timeout(bootstrap, topic):
    """A transaction that lasts too long is aborted, and holds nobody up."""
    create(bootstrap, topic)
    short = {"transaction.timeout.ms": 3_000, "message.timeout.ms": 3_000}
    client = transactional(bootstrap, topic, **short)
    # The search for a leader must not take the transaction's time.
    ends(bootstrap, topic, "read_committed", 0)
    client.list_topics(topic, timeout=PATIENCE)
    client.begin_transaction()
    write(client, topic, records(3, "slow"))
    until(lambda: end(bootstrap, topic, "read_committed") == 4, "it is aborted")
    refuses(client.commit_transaction, PATIENCE)
    transact(transactional(bootstrap, topic), topic, records(3, "quick"))
    reads(bootstrap, topic, records(3, "quick"))


def watermarks(bootstrap, topic):
    """Who reads committed is told the end of what has ended."""
    create(bootstrap, topic)
    client = transactional(bootstrap, topic)
    transact(client, topic, records(3, "first"))
    client.begin_transaction()
    write(client, topic, records(2, "second"))
    other = transactional(bootstrap, f"{topic}-other")
    transact(other, topic, records(1, "other"))
    equal(end(bootstrap, topic, "read_committed"), 4, "the end of what is committed")
    ends(bootstrap, topic, "read_uncommitted", 8)
    reads(bootstrap, topic, records(3, "first"))
    client.commit_transaction(PATIENCE)
    for isolation in ("read_committed", "read_uncommitted"):
        ends(bootstrap, topic, isolation, 9)
    reads(bootstrap, topic, records(3, "first") + records(2, "second") + records(1, "other"))


def backup(bootstrap, topic, tools):
    """A backup ends before a transaction that stays open, and the next one goes on there."""

    def verb(name, *arguments):
        command = [f"{tools}-{name}", *arguments, "--bootstrap", bootstrap]
        done = subprocess.run(command, capture_output=True, text=True)
        equal(done.returncode, 0, f"the status of {name}, which says {done.stderr!r}")
        return done.stderr

    create(bootstrap, topic)
    client = transactional(bootstrap, topic)
    transact(client, topic, records(3, "first"))
    client.begin_transaction()
    write(client, topic, records(2, "second"))
    said = verb("backup", topic, "--to", topic)
    expect("up to offset 4, because a transaction is open" in said, f"the backup says {said!r}")
    expect("may have only a part" in said, f"the backup says {said!r}")
    verb("restore", topic, "--as", f"{topic}-early")
    reads(bootstrap, f"{topic}-early", records(3, "first"))
    client.commit_transaction(PATIENCE)
    ends(bootstrap, topic, "read_committed", 7)
    said = verb("backup", topic, "--to", topic)
    expect("transaction" not in said, f"the backup of a quiet topic says {said!r}")
    verb("restore", topic, "--as", f"{topic}-late")
    reads(bootstrap, f"{topic}-late", records(3, "first") + records(2, "second"))

    # A transaction that goes on writing while a backup begins is whole, or the backup warns.
    client.begin_transaction()
    third = records(200, "third")
    write(client, topic, third[:1])
    with ThreadPoolExecutor() as pool:
        running = pool.submit(verb, "backup", topic, "--to", topic)
        for item in third[1:]:
            write(client, topic, [item])
        client.commit_transaction(PATIENCE)
    if "may have only a part" not in running.result():
        verb("restore", topic, "--as", f"{topic}-busy")
        equal(end(bootstrap, f"{topic}-busy", "read_committed"), 205, "the restored records")


def offsets(bootstrap, topic):
    """Offsets count with their transaction, and not before."""
    create(bootstrap, topic)
    transact(transactional(bootstrap, f"{topic}-input"), topic, records(30, "input"))
    name = f"group-{topic}"
    member = consumer(bootstrap, name)
    member.subscribe([topic])
    equal(pairs(read(member, 20)), records(30, "input")[:20], "what the member reads")
    place = TopicPartition(topic, 0)
    stranger = consumer(bootstrap, name)

    def committed(patience=PATIENCE):
        found = stranger.committed([place], timeout=patience)[0]
        if found.error:
            raise KafkaException(found.error)
        return found.offset

    equal(committed(), -1001, "the offset before any transaction")
    client = transactional(bootstrap, topic)
    for offset, commits, wanted in ((10, False, -1001), (10, True, 10), (20, False, 10)):
        client.begin_transaction()
        positions = [TopicPartition(topic, 0, offset)]
        client.send_offsets_to_transaction(
            positions, member.consumer_group_metadata(), PATIENCE
        )
        # What is pending has no answer yet: a new member would begin too early.
        refuses(committed, 0.5)
        (client.commit_transaction if commits else client.abort_transaction)(PATIENCE)
        equal(committed(), wanted, f"the offset after {offset}, committed: {commits}")
    member.close()
    stranger.close()


if __name__ == "__main__":
    run(
        {
            "outcomes": outcomes,
            "misuse": misuse,
            "fencing": fencing,
            "recovery": recovery,
            "empty": empty,
            "timeout": timeout,
            "watermarks": watermarks,
            "backup": backup,
            "offsets": offsets,
        }
    )
