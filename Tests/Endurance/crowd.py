"""Hundreds of connections that all want something of one broker at the same moment."""

import contextlib
import selectors
import socket
import struct
import time
from concurrent.futures import ThreadPoolExecutor

from kafka.record.default_records import DefaultRecordBatchBuilder

from cluster import Cluster, Failure
from wire import kafka, text

BROKER = ("127.0.0.1", 29092)
VERSIONS = kafka(18, 0)


def topic_with(partitions):
    """The list of topics of a request: the topic "wide" with these partitions."""
    head = struct.pack(">i", 1) + text("wide") + struct.pack(">i", len(partitions))
    return head + b"".join(partitions)


def produce(partitions):
    builder = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1000)
    builder.append(0, None, None, b"x", [])
    batch = bytes(builder.build())
    parts = [struct.pack(">ii", number, len(batch)) + batch for number in range(partitions)]
    return kafka(0, 3, struct.pack(">hhi", -1, -1, 60_000) + topic_with(parts))


def fetch(partitions):
    parts = [struct.pack(">iqi", number, 0, 100) for number in range(partitions)]
    return kafka(1, 4, struct.pack(">iiiib", -1, 0, 1, 1 << 20, 0) + topic_with(parts))


def list_offsets(partitions):
    parts = [struct.pack(">iq", number, -1) for number in range(partitions)]
    return kafka(2, 1, struct.pack(">i", -1) + topic_with(parts))


def ask_all(connections, request, count):
    """Sends a request so many times on each connection, and reads all answers."""
    with selectors.DefaultSelector() as watch:
        for connection in connections:
            connection.sendall(request * count)
            watch.register(connection, selectors.EVENT_READ, bytearray())
        missing = len(connections) * count
        while missing:
            if not (ready := watch.select(60)):
                raise Failure(f"{missing} requests are not answered")
            for key, _ in ready:
                if not (more := key.fileobj.recv(1 << 16)):
                    raise Failure("the broker has closed a connection")
                held = key.data
                held += more
                while len(held) >= (size := 4 + int.from_bytes(held[:4], "big")):
                    del held[:size]
                    missing -= 1


def longest_wait(connections, request, count):
    """How many seconds a client at another address waits at most while a crowd is served."""
    with contextlib.ExitStack() as stack:
        other, *many = (
            stack.enter_context(socket.create_connection(BROKER, 60, (source, 0)))
            for source in ["127.0.0.2"] + ["127.0.0.1"] * connections
        )
        ask_all([other, *many], VERSIONS, 1)
        served = stack.enter_context(ThreadPoolExecutor()).submit(ask_all, many, request, count)
        longest = 0
        while not served.done():
            start = time.monotonic()
            ask_all([other], VERSIONS, 1)
            longest = max(longest, time.monotonic() - start)
            time.sleep(0.005)
        served.result()
        return longest


def crowd(binaries, home, promise, connections, partitions, shards):
    """So many CONNECTIONS send requests at once: small ones, and some for so many PARTITIONS."""
    with Cluster(binaries, home, shards=shards) as cluster:
        cluster.start()
        cluster.create("wide", partitions)
        for what, request, count in (
            ("1,500 small requests", VERSIONS, 1500),
            ("three wide produces", produce(partitions), 3),
            ("three wide fetches", fetch(partitions), 3),
            ("ten fetches of 200 partitions", fetch(200), 10),
            ("nine wide requests for offsets", list_offsets(partitions), 9),
        ):
            before, start = cluster.lines().count("was silent"), time.monotonic()
            wait = longest_wait(connections, request, count)
            elections = cluster.lines().count("was silent") - before
            promise(
                f"{what} on each connection cause no election, and others wait less than 0.5 s",
                f"{elections} elections, {wait:.2f} s; all done in {time.monotonic() - start:.1f} s",
                elections == 0 and wait < 0.5,
            )
