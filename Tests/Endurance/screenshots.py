"""A small shop on a real cluster, and pictures of its console: Tools/console-page screenshots."""

import json
import math
import random
import shutil
import struct
import threading
import time
import zlib

from chromium import Chromium
from cluster import QUIET, Cluster, Failure
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from console import page

# Partitions, and messages in a second.
TOPICS = {"orders": (6, 60), "page-views": (12, 240), "payments": (3, 35), "shipments": (3, 12)}
# The topic, and the messages in a second that its two members read together.
GROUPS = {"billing": ("orders", 46), "warehouse": ("orders", 400), "analytics": ("page-views", 215)}


def shop(cluster, is_over):
    """Writes and reads until it is over."""
    chance = random.Random(1)
    producer = Producer({**cluster.client, "partitioner": "murmur2"}, logger=QUIET)
    members = []
    for group, (topic, rate) in GROUPS.items():
        for number in (1, 2):
            settings = {"group.id": group, "client.id": f"{group}-{number}", "fetch.wait.max.ms": 1000}
            settings |= {"auto.offset.reset": "earliest", "auto.commit.interval.ms": 1000}
            members.append((Consumer({**cluster.client, **settings}, logger=QUIET), rate // 4))
            members[-1][0].subscribe([topic])
    begin, order = time.monotonic(), 48_000
    while not is_over.wait(0.5 - (time.monotonic() - begin) % 0.5):
        for place, (topic, (_, rate)) in enumerate(TOPICS.items()):
            wave = 1 + 0.35 * math.sin((time.monotonic() - begin) / (5 + 2 * place) + place)
            for _ in range(int(rate / 2 * wave)):
                order += 1
                item = chance.choice(["teapot", "notebook", "lamp", "umbrella", "kettle"])
                city = chance.choice(["Lisbon", "Osaka", "Tallinn", "Nairobi", "Quito"])
                value = {"order": order, "item": item, "price": chance.randrange(500, 9000) / 100}
                value |= {"ship_to": {"city": city, "express": chance.random() < 0.3}}
                key = f"customer-{chance.randrange(100, 999)}"
                producer.produce(topic, json.dumps(value), key, headers={"source": "web-shop"})
        producer.poll(0)
        for member, count in members:
            member.consume(count, 0)
    for member, _ in members:
        member.close()


def marked(picture, text):
    """A PNG with a comment, which stands before its last chunk."""
    chunk = b"tEXtComment\0" + text.encode()
    framed = struct.pack(">I", len(chunk) - 4) + chunk + struct.pack(">I", zlib.crc32(chunk))
    return picture[:-12] + framed + picture[-12:]


def make_screenshots(binaries, home, folder, files, digest):
    """Each picture holds the digest of the page's files, by which a test knows an old one."""
    shutil.rmtree(home, ignore_errors=True)
    folder.mkdir(exist_ok=True)
    with Cluster(binaries, home, offsets_topic_partitions=3) as cluster:
        cluster.change("^  produce: false", "  produce: true", "broker1")
        cluster.start()
        for name, content in files.items():
            if name != "index.html" and cluster.get("broker1", f"/{name}", 10).encode() != content:
                raise Failure(f"{binaries}/brokerd has an older {name}: build it again")
        for topic, (partitions, _) in TOPICS.items():
            cluster.create(topic, partitions)
        is_over = threading.Event()
        traffic = threading.Thread(target=shop, args=(cluster, is_over))
        traffic.start()
        try:
            # The charts need something to show.
            time.sleep(60)
            admin = AdminClient(cluster.client, logger=QUIET)
            for done in admin.delete_records([TopicPartition("orders", p, 60) for p in range(6)]).values():
                done.result()
            with Chromium() as chromium:
                photograph(cluster, chromium, lambda name: (folder / f"{name}.png").write_bytes(
                    marked(chromium.picture(), f"page {digest}")
                ))
        finally:
            is_over.set()
            traffic.join()
    shutil.rmtree(home)


def photograph(cluster, chromium, keep):
    chromium.screen(1200, 1150)
    chromium.open(page(), "All is well", "Busiest topics")
    keep("overview")
    chromium.screen(1200, 872)
    chromium.open(page("topic", name="orders"), "billing", "warehouse")
    keep("topic")
    chromium.screen(1200, 872, "dark")
    chromium.open(page("messages", topic="orders"), "50 messages")
    chromium.click("message-row:nth-child(3) summary")
    chromium.shows("web-shop")
    keep("messages")
    chromium.screen(1200, 1000, "dark")
    chromium.open(page("group", name="billing"), "billing-2")
    keep("group")
    cluster.kill("broker3")
    chromium.screen(1200, 940)
    chromium.open(page(), "needs a look", "is away")
    keep("trouble")
    chromium.open(page("timeline"), "took over", "offline")
    chromium.click("//summary[contains(., 'took over')]")
    keep("timeline")
