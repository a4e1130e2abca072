"""A writer that remembers what it was told, and a reader that holds it against what is served."""

import array
import re
import threading
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from cluster import IMPATIENT, QUIET, Failure, until

# So many messages of a partition may wait for their answers.
WINDOW = 500
LETTERS = b"".join(b"%07d." % (n * 7919 % 9_999_991) for n in range(1024))


def content(number, size):
    """The value of a message: its number, and bytes that follow from it."""
    start = number % 4096
    return (b"%012d " % number + LETTERS[start : start + size]).ljust(size, b"-")[:size]


class History:
    """What was sent to a topic, and what was acknowledged.

    With `keys`, the message NUMBER has the key NUMBER modulo `keys`, and each ninth round of them
    deletes: what counts is the latest message of each key.
    """

    def __init__(self, topic, partitions=3, size=1000, keys=0, kept=None):
        self.topic, self.partitions, self.size = topic, partitions, size
        self.keys = keys
        # How many bytes retention has to leave; None if nothing may go.
        self.kept = kept
        self.sent = [0] * partitions
        self.waiting = [0] * partitions
        # Pairs of offset and number for each partition.
        self.acknowledged = [array.array("q") for _ in range(partitions)]
        self.given_up = []

    @property
    def count(self):
        return sum(len(pairs) for pairs in self.acknowledged) // 2

    def message(self, number):
        """Key and value of a message."""
        if not self.keys:
            return None, content(number, self.size)
        is_deletion = number // self.keys % 9 == 8
        key = b"%d" % (number % self.keys)
        return key, None if is_deletion else content(number, self.size)


class Writer(threading.Thread):
    """Sends to all partitions of some topics at a steady rate, until it is ended."""

    def __init__(self, histories, rate, client=IMPATIENT):
        super().__init__(daemon=True)
        self.histories, self.rate = histories, rate
        self.is_ended = False
        self.producer = Producer(
            {
                **client,
                "enable.idempotence": True,
                "linger.ms": 2,
                "message.timeout.ms": 300_000,
                # Else what was asked of a broker that fell silent is waited for for a minute.
                "socket.timeout.ms": 3000,
            },
            logger=QUIET,
        )

    def run(self):
        places = [(h, p) for h in self.histories for p in range(h.partitions)]
        due = time.monotonic()
        place = 0
        while not self.is_ended:
            if time.monotonic() < due:
                self.producer.poll(min(0.01, max(0, due - time.monotonic())))
                continue
            # After a pause of the whole cluster nothing is made up for.
            due = max(due + 0.01, time.monotonic() - 0.1)
            for _ in range(max(1, self.rate // 100)):
                place = (place + 1) % len(places)
                self.send(*places[place])
            self.producer.poll(0)

    def send(self, history, partition):
        if history.waiting[partition] >= WINDOW:
            return
        number = history.sent[partition]

        def delivered(error, message):
            history.waiting[partition] -= 1
            if error is None:
                history.acknowledged[partition].extend((message.offset(), number))
            else:
                history.given_up.append(str(error))

        key, value = history.message(number)
        try:
            self.producer.produce(history.topic, value, key, partition, on_delivery=delivered)
        except BufferError:
            return
        except KafkaException as error:
            # A client that is told that a topic does not exist gives all of its messages up.
            history.given_up.append(f"{error.args[0].str()}, after {history.count} messages")
            time.sleep(0.1)
            return
        history.sent[partition] += 1
        history.waiting[partition] += 1

    def until_written(self, patience=120):
        """Waits until each partition has acknowledged messages that were sent after this."""
        places = [(h, p, h.sent[p]) for h in self.histories for p in range(h.partitions)]

        def written():
            return all(h.acknowledged[p] and h.acknowledged[p][-1] >= n for h, p, n in places)

        return until("every partition acknowledges", written, patience)[1]

    def end(self):
        """Sends no more and waits for all answers."""
        self.is_ended = True
        self.join()
        if self.producer.flush(300):
            raise Failure("messages were left without an answer")


def read(topic, partition, patience=120, settings=IMPATIENT):
    """Everything that a partition serves: its first offset, and (offset, key, value) of each."""
    client = Consumer(
        {**settings, "group.id": "reader", "enable.auto.commit": False, "check.crcs": True,
         "enable.partition.eof": True, "fetch.wait.max.ms": 50},
        logger=QUIET,
    )  # fmt: skip
    try:
        place = TopicPartition(topic, partition)
        first, end = client.get_watermark_offsets(place, timeout=30)
        client.assign([TopicPartition(topic, partition, first)])
        messages, heard, position = [], time.monotonic(), first
        while position < end:
            for message in client.consume(5000, 0.5):
                if message.error() is None:
                    heard = time.monotonic()
                    messages.append((message.offset(), message.key(), message.value()))
                    position = message.offset() + 1
                elif "EOF" in str(message.error()):
                    # What was cleaned away may be the last that there was.
                    position = max(position, message.offset())
            if time.monotonic() - heard > patience:
                raise Failure(f"{topic}-{partition}: nothing is served from offset {position} on")
        return first, messages
    finally:
        client.close()


def contradictions(history, client=IMPATIENT):
    """What is served of a topic and contradicts what its writer was told; sentences.

    The writer may go on: what it is told during the reading is not compared.
    """
    found = [f"given up: {reason}" for reason in history.given_up[:3]]
    for partition in range(history.partitions):
        told = history.acknowledged[partition][:]
        first, messages = read(history.topic, partition, settings=client)
        judge = judge_table if history.keys else judge_log
        name = f"{history.topic}-{partition}"
        sent = history.sent[partition]
        found += [f"{name}: {text}" for text in judge(history, told, sent, first, messages)[:3]]
    return found


def number_of(value):
    digits = re.match(rb"\d{12} ", value or b"")
    return int(digits[0]) if digits else -1


def judge_log(history, told, _, first, messages):
    """Every acknowledged message from the first offset on is there, once, whole and in order."""
    found, last = [], -1
    for position, (offset, _, value) in enumerate(messages, first):
        number = number_of(value)
        if offset != position:
            return [*found, f"offset {offset} follows {position - 1}"]
        if value != content(number, history.size):
            found.append(f"offset {offset} has other bytes than were sent")
        if number <= last:
            found.append(f"message {number} at {offset} follows {last}")
        last = number
    for offset, number in zip(told[::2], told[1::2]):
        place = offset - first
        if place >= 0 and (place >= len(messages) or number_of(messages[place][2]) != number):
            found.append(f"message {number}, acknowledged at {offset}, is lost")
    if first > 0 and (history.kept is None or len(messages) * history.size < history.kept):
        found.append(f"only {len(messages)} messages are kept, from offset {first} on")
    return found


def judge_table(history, told, sent, _, messages):
    """The latest acknowledged message of each key is there, or a later one."""
    found, latest = [], {}
    for offset, key, value in messages:
        number = number_of(value)
        if value is not None and value != history.message(number)[1]:
            found.append(f"offset {offset} has other bytes than were sent")
        latest[int(key)] = None if value is None else number
    for number in told[1::2][-history.keys :]:
        key, value = history.message(number)
        there = latest.get(int(key))
        if there is None:
            # A later message that deletes the key may stand there without an acknowledgement.
            later = range(number + history.keys, sent, history.keys)
            if value is not None and all(history.message(n)[1] is not None for n in later):
                found.append(f"key {key.decode()} is lost: message {number} was acknowledged")
        elif there < number:
            found.append(f"key {key.decode()} has message {there}, not {number}")
    return found
