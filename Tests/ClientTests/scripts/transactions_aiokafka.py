"""What aiokafka's documentation says of transactions, against a Martlet cluster."""

import os

from aiokafka import TopicPartition
from aiokafka.errors import IllegalOperation, ProducerFenced

from scenario import Failed, equal, expect, records, run
from with_aiokafka import consumer, create, pairs, read, transactional, until


async def write(client, topic, items):
    for key, value in items:
        await client.send_and_wait(topic, value, key, 0)


async def reads(bootstrap, topic, wanted, isolation="read_committed", **more):
    """Expects that exactly these records are there for a consumer."""
    client = await consumer(bootstrap, isolation_level=isolation, **more)
    place = TopicPartition(topic, 0)
    client.assign([place])
    await client.seek_to_beginning()
    equal(pairs(await read(client, len(wanted))), wanted, f"what is {isolation}")
    last = (await client.end_offsets([place]))[place]
    while await client.position(place) < last:
        expect(not await client.getmany(timeout_ms=50), f"more is there for {isolation}")
    await client.stop()


async def end(bootstrap, topic, isolation):
    """The end of partition 0 for a consumer."""
    client = await consumer(bootstrap, isolation_level=isolation)
    place = TopicPartition(topic, 0)
    offset = (await client.end_offsets([place]))[place]
    await client.stop()
    return offset


async def refuses(kind, call):
    """Expects a call to fail in a certain way."""
    try:
        await call
    except kind:
        return
    raise Failed(f"wanted {kind.__name__}, and nothing happened")


async def outcomes(bootstrap, topic, codec):
    """Batches of every codec, larger than what a consumer fetches at a time."""
    await create(bootstrap, topic)
    compression = None if codec == "none" else codec
    client = await transactional(bootstrap, topic, compression_type=compression, linger_ms=20)
    committed, everything = [], []
    for commits in (True, False, True, False, False, True):
        items = [(b"%d" % i, os.urandom(9_000)) for i in range(20)]
        await client.begin_transaction()
        sent = [await client.send(topic, value, key, 0) for key, value in items]
        for one in sent:
            await one
        await (client.commit_transaction() if commits else client.abort_transaction())
        everything += items
        committed += items if commits else []
    await client.stop()
    small = {"max_partition_fetch_bytes": 1_000}
    await reads(bootstrap, topic, committed, **small)
    await reads(bootstrap, topic, everything, "read_uncommitted", **small)


async def context(bootstrap, topic):
    """`async with` commits, unless there is an exception."""
    await create(bootstrap, topic)
    client = await transactional(bootstrap, topic)
    async with client.transaction():
        await write(client, topic, records(3, "good"))
    try:
        async with client.transaction():
            await write(client, topic, records(3, "bad"))
            raise KeyError("on purpose")
    except KeyError:
        pass
    async with client.transaction():
        await write(client, topic, records(3, "better"))
    await client.stop()
    await reads(bootstrap, topic, records(3, "good") + records(3, "better"))


async def misuse(bootstrap, topic):
    await create(bootstrap, topic)
    client = await transactional(bootstrap, topic)
    await refuses(IllegalOperation, client.send(topic, b"x", partition=0))
    place = TopicPartition(topic, 0)
    await refuses(IllegalOperation, client.send_offsets_to_transaction({place: 1}, "group"))
    for _ in range(5):
        async with client.transaction():
            pass
    async with client.transaction():
        await write(client, topic, records(1, "misuse"))
    await client.stop()

    async def has_marker():
        return await end(bootstrap, topic, "read_uncommitted") == 2

    # The commit is certain before that.
    await until(has_marker, "a record and its marker are there")


async def fencing(bootstrap, topic):
    """Who begins with the same id ends what the one before has begun."""
    await create(bootstrap, topic)
    old = await transactional(bootstrap, topic)
    await old.begin_transaction()
    await write(old, topic, records(3, "old"))
    equal(await end(bootstrap, topic, "read_committed"), 0, "the end while it lasts")
    equal(await end(bootstrap, topic, "read_uncommitted"), 3, "the end of everything")
    new = await transactional(bootstrap, topic)
    async with new.transaction():
        await write(new, topic, records(3, "new"))
    await refuses(ProducerFenced, old.commit_transaction())
    async with new.transaction():
        await write(new, topic, records(3, "newer"))
    await new.stop()
    await old.stop()
    await reads(bootstrap, topic, records(3, "new") + records(3, "newer"))


async def timeout(bootstrap, topic):
    """A transaction that lasts too long is aborted, and holds nobody up."""
    await create(bootstrap, topic)
    client = await transactional(bootstrap, topic, transaction_timeout_ms=3_000)
    # The search for a leader must not take the transaction's time.
    await client.partitions_for(topic)
    await client.begin_transaction()
    await write(client, topic, records(3, "slow"))

    async def is_over():
        return await end(bootstrap, topic, "read_committed") == 4

    await until(is_over, "it is aborted")
    await refuses(ProducerFenced, client.commit_transaction())
    await client.stop()


async def offsets(bootstrap, topic):
    """Offsets count with their transaction, and not before."""
    await create(bootstrap, topic)
    place = TopicPartition(topic, 0)
    client = await transactional(bootstrap, topic)
    reader = await consumer(bootstrap, group=f"group-{topic}")
    reader.assign([place])
    for offset, commits, wanted in ((10, False, None), (10, True, 10), (20, False, 10)):
        await client.begin_transaction()
        await client.send_offsets_to_transaction({place: offset}, f"group-{topic}")
        await (client.commit_transaction() if commits else client.abort_transaction())

        async def is_known():
            # The answer to the producer comes before the offsets count.
            return await reader.committed(place) == wanted

        await until(is_known, f"the offset after {offset}, committed: {commits}")
    await reader.stop()
    await client.stop()


if __name__ == "__main__":
    run(
        {
            "outcomes": outcomes,
            "context": context,
            "misuse": misuse,
            "fencing": fencing,
            "timeout": timeout,
            "offsets": offsets,
        }
    )
