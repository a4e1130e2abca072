"""Clients with certificates, passwords and tokens against a cluster that asks for them.

    secure.py SCENARIO BOOTSTRAP TOPIC MECHANISM FOLDER LOGIN

SCENARIO is a library, or `withdrawn-` and a library or `kcat`. BOOTSTRAP asks for certificates,
LOGIN for passwords and tokens. MECHANISM is one of SASL's, or `certificate`. secure_setup.py has
made users and rights.
"""

import asyncio
import contextlib
import functools
import io
import logging
import pathlib
import subprocess
import tempfile
import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer
from confluent_kafka.admin import (
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)

from scenario import PATIENCE, Failed, equal, expect, records, run, until

PASSWORD = 'open sesame, or: "never", \\ = ,'


def administrator(bootstrap, folder):
    """Whoever shows the certificate of `admin`."""
    return AdminClient({"bootstrap.servers": bootstrap, **certificate(folder, "admin")})


def certificate(folder, name):
    return {
        "security.protocol": "ssl",
        "ssl.ca.location": f"{folder}/client-ca.crt",
        "ssl.certificate.location": f"{folder}/{name}.crt",
        "ssl.key.location": f"{folder}/{name}.key",
    }


def create(admin, topic):
    for future in admin.create_topics([NewTopic(topic, 1, 3)]).values():
        future.result(timeout=PATIENCE)


def token(folder, password):
    """The token that goes with a password: the wrong one has expired."""
    return pathlib.Path(
        folder, "oauth.token" if password == PASSWORD else "expired.token"
    ).read_text()


def librdkafka(mechanism, folder, password):
    if mechanism == "certificate":
        return certificate(folder, "carol")
    found = {
        "security.protocol": "sasl_ssl",
        "ssl.ca.location": f"{folder}/client-ca.crt",
        "sasl.mechanisms": mechanism,
    }
    if mechanism == "OAUTHBEARER":
        return {**found, "oauth_cb": lambda _: (token(folder, password), time.time() + 3600)}
    return {**found, "sasl.username": "alice", "sasl.password": password}


def python(mechanism, folder, password):
    """What kafka-python and aiokafka call the same settings; without those for certificates."""
    found = {"security_protocol": "SSL" if mechanism == "certificate" else "SASL_SSL"}
    if mechanism != "certificate":
        found["sasl_mechanism"] = mechanism
    if mechanism in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"):
        found |= {"sasl_plain_username": "alice", "sasl_plain_password": password}
    return found


def confluent(bootstrap, topic, mechanism, folder, login):
    create(administrator(bootstrap, folder), topic)
    target = bootstrap if mechanism == "certificate" else login

    def settings(password=PASSWORD, **more):
        found = {"bootstrap.servers": target, "message.timeout.ms": 20000}
        return {**found, **librdkafka(mechanism, folder, password), **more}

    items = records(20, topic)
    equal(send(Producer(settings()), topic, items), [None] * 20, "errors")
    reading = settings(**{"group.id": topic, "auto.offset.reset": "earliest"})
    del reading["message.timeout.ms"]
    consumer = Consumer(reading)
    consumer.subscribe([topic])
    got = []

    def everything():
        message = consumer.poll(0.2)
        if message is not None:
            expect(not message.error(), f"{message.error()}")
            got.append((message.key(), message.value()))
        return len(got) == 20

    until(everything, "all records are read")
    equal(got, items, "what was read")
    consumer.close()
    refused = send(Producer(settings()), "salaries", [(b"k", b"v")])
    equal(refused, [KafkaError.TOPIC_AUTHORIZATION_FAILED], "another topic")
    if mechanism != "certificate":
        errors = []
        stranger = Producer(settings("wrong", error_cb=lambda error: errors.append(error.code())))
        until(
            lambda: stranger.poll(0.1) >= 0 and KafkaError._AUTHENTICATION in errors,
            "a wrong password or an expired token is refused",
        )


def send(producer, topic, items):
    """Sends everything, and returns the error code of each, or None."""
    errors = []
    for key, value in items:
        try:
            producer.produce(
                topic,
                value,
                key,
                on_delivery=lambda error, _: errors.append(error and error.code()),
            )
        except KafkaException as refusal:
            # What the library knows already it does not ask for.
            errors.append(refusal.args[0].code())
    expect(producer.flush(PATIENCE) == 0, "messages without an answer")
    return errors


def kafka_python(bootstrap, topic, mechanism, folder, login):
    from kafka import KafkaConsumer, KafkaProducer
    from kafka.errors import KafkaError as AnyError
    from kafka.errors import TopicAuthorizationFailedError
    from kafka.net.sasl.oauth import AbstractTokenProvider

    class Token(AbstractTokenProvider):
        def __init__(self, password):
            super().__init__()
            self.text = token(folder, password)

        def token(self):
            return self.text

    create(administrator(bootstrap, folder), topic)

    def settings(password=PASSWORD):
        found = python(mechanism, folder, password)
        found["ssl_cafile"] = f"{folder}/client-ca.crt"
        if mechanism == "certificate":
            found |= {"ssl_certfile": f"{folder}/carol.crt", "ssl_keyfile": f"{folder}/carol.key"}
        if mechanism == "OAUTHBEARER":
            found["sasl_oauth_token_provider"] = Token(password)
        found["bootstrap_servers"] = (bootstrap if mechanism == "certificate" else login).split(",")
        return found

    items = records(20, topic)
    producer = KafkaProducer(**settings())
    for future in [producer.send(topic, value, key) for key, value in items]:
        future.get(PATIENCE)
    consumer = KafkaConsumer(topic, group_id=topic, auto_offset_reset="earliest", **settings())
    got = []

    def everything():
        for batch in consumer.poll(2000).values():
            got.extend((message.key, message.value) for message in batch)
        return len(got) == 20

    until(everything, "all records are read")
    equal(got, items, "what was read")
    consumer.close()
    try:
        producer.send("salaries", b"more").get(PATIENCE)
        raise Failed("another topic was written to")
    except TopicAuthorizationFailedError:
        pass
    producer.close()
    if mechanism != "certificate":
        # The library tries again until its time is up, and tells the reason only in its log.
        log = io.StringIO()
        logging.getLogger("kafka").addHandler(logging.StreamHandler(log))

        def is_refused():
            try:
                KafkaProducer(bootstrap_timeout_ms=1000, **settings("wrong"))
            except AnyError:
                return "Authentication failed" in log.getvalue()
            raise Failed("a wrong password or an expired token was taken")

        until(is_refused, "a wrong password or an expired token is refused")


async def aiokafka(bootstrap, topic, mechanism, folder, login):
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
    from aiokafka.abc import AbstractTokenProvider
    from aiokafka.errors import KafkaError as AnyError
    from aiokafka.errors import TopicAuthorizationFailedError
    from aiokafka.helpers import create_ssl_context

    class Token(AbstractTokenProvider):
        def __init__(self, password):
            super().__init__()
            self.text = token(folder, password)

        async def token(self):
            return self.text

    await asyncio.to_thread(create, administrator(bootstrap, folder), topic)

    def settings(password=PASSWORD):
        found = python(mechanism, folder, password)
        own = {}
        if mechanism == "certificate":
            own = {"certfile": f"{folder}/carol.crt", "keyfile": f"{folder}/carol.key"}
        if mechanism == "OAUTHBEARER":
            found["sasl_oauth_token_provider"] = Token(password)
        found["ssl_context"] = create_ssl_context(cafile=f"{folder}/client-ca.crt", **own)
        found["bootstrap_servers"] = bootstrap if mechanism == "certificate" else login
        return found

    items = records(20, topic)
    producer = AIOKafkaProducer(**settings())
    await producer.start()
    for key, value in items:
        await producer.send_and_wait(topic, value, key)
    consumer = AIOKafkaConsumer(topic, group_id=topic, auto_offset_reset="earliest", **settings())
    await consumer.start()
    got = [await consumer.getone() for _ in items]
    equal([(message.key, message.value) for message in got], items, "what was read")
    await consumer.stop()
    try:
        await producer.send_and_wait("salaries", b"more")
        raise Failed("another topic was written to")
    except TopicAuthorizationFailedError:
        pass
    await producer.stop()
    if mechanism != "certificate":
        stranger = AIOKafkaProducer(**settings("wrong"))
        try:
            await stranger.start()
        except AnyError:
            return
        finally:
            await stranger.stop()
        raise Failed("a wrong password or an expired token was taken")


def withdrawn(producing, bootstrap, topic, mechanism, folder, login):
    """A right is taken away while its user is at work, and comes back.

    `producing` gives a function that sends with one producer, and says whether it had the right.
    """
    admin = administrator(bootstrap, folder)
    create(admin, topic)
    right = (
        ResourceType.TOPIC,
        "secure-",
        ResourcePatternType.PREFIXED,
        "User:alice",
        "*",
        AclOperation.WRITE,
        AclPermissionType.ALLOW,
    )
    with producing(topic, mechanism, folder, login) as is_allowed:
        expect(is_allowed(), "writing is refused at first")
        removed = []
        for future in admin.delete_acls([AclBindingFilter(*right)]).values():
            removed += future.result(timeout=PATIENCE)
        equal(len(removed), 1, "rules that were removed")
        try:
            until(lambda: not is_allowed(), "writing is refused")
        finally:
            for future in admin.create_acls(removed).values():
                future.result(timeout=PATIENCE)
        until(is_allowed, "writing is allowed again")


@contextlib.contextmanager
def confluent_producing(topic, mechanism, folder, login):
    found = librdkafka(mechanism, folder, PASSWORD)
    quick = {"message.timeout.ms": 20000, "topic.metadata.refresh.interval.ms": 200}
    producer = Producer({"bootstrap.servers": login, **quick, **found})

    def is_allowed():
        (error,) = send(producer, topic, [(b"k", b"v")])
        expect(error in (None, KafkaError.TOPIC_AUTHORIZATION_FAILED), f"error {error}")
        return error is None

    yield is_allowed


@contextlib.contextmanager
def kafka_python_producing(topic, mechanism, folder, login):
    from kafka import KafkaProducer
    from kafka.errors import TopicAuthorizationFailedError

    producer = KafkaProducer(
        bootstrap_servers=login.split(","),
        ssl_cafile=f"{folder}/client-ca.crt",
        # With idempotence this library never sends again after one refusal.
        enable_idempotence=False,
        **python(mechanism, folder, PASSWORD),
    )

    def is_allowed():
        with contextlib.suppress(TopicAuthorizationFailedError):
            return producer.send(topic, b"v").get(PATIENCE) is not None
        return False

    yield is_allowed
    producer.close()


@contextlib.contextmanager
def aiokafka_producing(topic, mechanism, folder, login):
    from aiokafka import AIOKafkaProducer
    from aiokafka.errors import TopicAuthorizationFailedError
    from aiokafka.helpers import create_ssl_context

    async def start():
        producer = AIOKafkaProducer(
            bootstrap_servers=login,
            ssl_context=create_ssl_context(cafile=f"{folder}/client-ca.crt"),
            **python(mechanism, folder, PASSWORD),
        )
        await producer.start()
        return producer

    def is_allowed():
        with contextlib.suppress(TopicAuthorizationFailedError):
            return loop.run(producer.send_and_wait(topic, b"v")) is not None
        return False

    with asyncio.Runner() as loop:
        producer = loop.run(start())
        yield is_allowed
        loop.run(producer.stop())


@contextlib.contextmanager
def kcat_producing(topic, mechanism, folder, login):
    settings = librdkafka(mechanism, folder, PASSWORD)
    options = [word for key, value in settings.items() for word in ("-X", f"{key}={value}")]
    command = ["kcat", "-P", "-vv", "-b", login, "-t", topic, *options]
    kcat = None

    def is_allowed():
        nonlocal kcat
        # It ends when it is refused.
        if kcat is None or kcat.poll() is not None:
            kcat = subprocess.Popen(command, stdin=subprocess.PIPE, stderr=log, bufsize=0)
        start = path.stat().st_size

        def outcome():
            has_ended = kcat.poll() is not None
            # kcat reads whole blocks, and tells of a message only when the next one comes.
            with contextlib.suppress(BrokenPipeError):
                kcat.stdin.write(b"v" * 2000 + b"\n")
            said = path.read_text()
            if "Topic authorization failed" in said[start:]:
                return "refused"
            # It may have been refused just before.
            if has_ended:
                expect("Topic authorization failed" in said, f"kcat has ended: {said[-500:]}")
                return "refused"
            return "delivered" in said[start:] and "delivered"

        return until(outcome, "kcat tells what became of a message") == "delivered"

    with tempfile.NamedTemporaryFile() as log:
        path = pathlib.Path(log.name)
        try:
            yield is_allowed
        finally:
            if kcat:
                kcat.kill()
                kcat.wait()


if __name__ == "__main__":
    run(
        {
            "confluent-kafka": confluent,
            "kafka-python": kafka_python,
            "aiokafka": aiokafka,
            "withdrawn-confluent-kafka": functools.partial(withdrawn, confluent_producing),
            "withdrawn-kafka-python": functools.partial(withdrawn, kafka_python_producing),
            "withdrawn-aiokafka": functools.partial(withdrawn, aiokafka_producing),
            "withdrawn-kcat": functools.partial(withdrawn, kcat_producing),
        }
    )
