"""Leaves a transaction open until somebody else ends it.

    open_transaction.py BOOTSTRAP TOPIC TRANSACTIONAL-ID

Writes one record, prints "open" and waits. At SIGTERM it tries to commit, and exits 0 if that is
refused because somebody has taken its id.
"""

import signal
import sys

from confluent_kafka import KafkaException, Producer

bootstrap, topic, name = sys.argv[1:]
stop = []
signal.signal(signal.SIGTERM, lambda *_: stop.append(True))
producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": name})
producer.init_transactions(30)
producer.begin_transaction()
# Nanoseconds in place of milliseconds, as some programs send them by mistake.
producer.produce(topic, b"never committed", partition=0, timestamp=1_766_340_294_007_000_000)
producer.flush(30)
print("open", flush=True)
while not stop:
    producer.poll(0.1)
try:
    producer.commit_transaction(30)
except KafkaException as error:
    print(error)
    sys.exit(0)
sys.exit("the transaction was committed")
