"""Asks the console's API of one broker, and holds each answer against its OpenAPI document.

    console_api.py plain|secure CLUSTER HTTP_PORT LOG_FILE
"""

import json
import os
import ssl
import sys
import time
import urllib.error
import urllib.parse
import urllib.request

from client_settings import settings
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka import admin as kafka

scenario, cluster, port, log_file = sys.argv[1:]
client = settings(cluster)
admin = kafka.AdminClient(client)
tls = ssl.create_default_context(cafile=client["ssl.ca.location"]) if "@" in cluster else None
KINDS = {"string": str, "integer": int, "number": (int, float), "boolean": bool, "null": type(None)}
asked = set()


def fetch(path, method="GET", body=None, headers={}):
    address = f"{'https' if tls else 'http'}://127.0.0.1:{port}{path}"
    data = None if body is None else json.dumps(body).encode()
    try:
        answer = urllib.request.urlopen(
            urllib.request.Request(address, data, headers, method=method), timeout=60, context=tls
        )
    except urllib.error.HTTPError as error:
        answer = error
    return answer.status, answer.read()


document = json.loads(fetch("/api/v1/openapi.json")[1])


def check(value, schema, place):
    """Fails unless a value is what a schema says; a field that it does not name fails, too."""
    if "$ref" in schema:
        schema = document["components"]["schemas"][schema["$ref"].rpartition("/")[2]]
    if schema["type"] == "object":
        assert set(schema.get("required", [])) <= set(value) <= set(schema["properties"]), (place, value)
        for name, part in value.items():
            check(part, schema["properties"][name], f"{place}.{name}")
    elif schema["type"] == "array":
        assert isinstance(value, list), (place, value)
        for item in value:
            check(item, schema["items"], place)
    else:
        kinds = schema["type"] if isinstance(schema["type"], list) else [schema["type"]]
        assert any(isinstance(value, KINDS[kind]) for kind in kinds), (place, value)
        assert value in schema.get("enum", [value]), (place, value)


def api(path, method="GET", body=None, token=None, status=200, headers={}, **parameters):
    """An answer, which has to have this status; with status=None, one that is not 200 is None."""
    headers = {**headers, **({"Authorization": f"Bearer {token}"} if token else {})}
    found, content = fetch(f"/api/v1/{path}?{urllib.parse.urlencode(parameters)}", method, body, headers)
    assert status in (found, None), (path, parameters, found, content)
    if found != 200:
        check(json.loads(content), {"$ref": "Error"}, path)
        return json.loads(content)["error"] if status else None
    asked.add((f"/{path}", method.lower()))
    types = document["paths"][f"/{path}"][method.lower()]["responses"]["200"]["content"]
    if "application/json" not in types:
        return content
    check(json.loads(content), types["application/json"]["schema"], path)
    return json.loads(content)


def until(what, holds):
    end = time.monotonic() + 60
    while not (found := holds()):
        assert time.monotonic() < end, f"never: {what}"
        time.sleep(0.1)
    return found


def done(ask):
    """Orders something, again while a new cluster cannot do it yet."""

    def attempt():
        try:
            return [future.result() for future in ask().values()]
        except KafkaException as error:
            print(error)

    until("an order is carried out", attempt)


def create(*names, partitions=1):
    done(lambda: admin.create_topics([kafka.NewTopic(name, partitions, 1) for name in names]))


def values(page):
    return [message["value"].get("text") for message in page["messages"]]


def everything(**parameters):
    page = api("messages", **parameters)
    found = values(page)
    while "next" in page:
        page = api("messages", cursor=page["next"], **parameters)
        found += values(page)
    return found


def messages():
    begin = int(time.time() * 1000) - 1000
    texts = [f"order {number};" for number in range(90)]
    producer = Producer({**client, "compression.type": "zstd", "batch.num.messages": 4})
    for number, text in enumerate(texts):
        producer.produce("orders", text, f"k{number}", number % 3, timestamp=begin + number)
    assert producer.flush(60) == 0
    assert everything(topic="orders", limit=20) == texts[::-1]
    assert everything(topic="orders", limit=20, order="oldest") == texts
    assert everything(topic="orders", search="ORDER 7") == [*texts[79:69:-1], texts[7]]
    assert values(api("messages", topic="orders", time=begin + 9, limit=2)) == texts[9:7:-1]
    assert values(api("messages", topic="orders", time=begin + 88, order="oldest")) == texts[88:]
    assert values(api("messages", topic="orders", partition=1, offset=1)) == [texts[4], texts[1]]
    assert not api("messages", topic="orders", offset=2**63 - 1, order="oldest")["messages"]

    assert api("messages", topic="orders")["topic_id"].strip("0-")
    ends = api("messages", topic="orders")["ends"]
    assert not api("messages", topic="orders", after=ends)["messages"]
    new = {"topic": "orders", "partition": 2, "value": "mine", "headers": [{"name": "h", "value": "v"}]}
    token = api("session")["token"]
    api("messages", "POST", new, status=403)
    assert api("messages", "POST", new, token) == {"partition": 2, "offset": 30}
    [mine] = api("messages", topic="orders", after=ends)["messages"]
    assert (mine["value"]["text"], mine["headers"][0]["value"]["text"]) == ("mine", "v")
    assert values(api("messages", topic="orders", after="0:30,1:30", limit=1)) == ["mine"]
    api("messages", "POST", {**new, "partition": 3}, token, 404)
    api("messages", "POST", {**new, "topic": "none"}, token, 404)

    noise = b"\0" + os.urandom(900_000)
    producer.produce("orders", noise, partition=0)
    assert producer.flush(60) == 0
    shown = api("messages", topic="orders", partition=0, limit=1)["messages"][0]["value"]
    assert shown["is_cut"] and shown["size"] == len(noise) and len(shown["base64"]) < 3000
    assert api("download", topic="orders", partition=0, offset=30) == noise
    assert api("download", topic="orders", partition=1, offset=2, part="key") == b"k7"
    api("download", topic="orders", partition=0, offset=99, status=404)
    api("messages", topic="none", status=404)


def transactions():
    create("paid")
    first, second = (Producer({**client, "transactional.id": name}) for name in "ab")

    def write(producer, *texts):
        producer.begin_transaction()
        for text in texts:
            producer.produce("paid", text)
            assert producer.flush(60) == 0

    def outcomes(**parameters):
        page = api("messages", topic="paid", order="oldest", **parameters)
        return [(m["value"]["text"][0], m.get("transaction")) for m in page["messages"]]

    for producer in (first, second):
        producer.init_transactions(60)
    write(first, "a")
    write(second, "b")
    assert outcomes() == [("a", "open"), ("b", "open")]
    second.abort_transaction(60)
    until("an end shows behind an open transaction", lambda: outcomes() == [("a", "open"), ("b", "aborted")])
    # No answer of the leader holds both these messages and their markers.
    write(second, "c", *["d" * 900_000] * 5)
    first.commit_transaction(60)
    write(first, "e", *["f" * 900_000] * 5)
    second.abort_transaction(60)
    first.commit_transaction(60)
    ended = [("a", "committed"), ("b", "aborted"), ("c", "aborted")]
    ended += [("d", "aborted")] * 5 + [("e", "committed")] + [("f", "committed")] * 5
    until("all ends show", lambda: outcomes() == ended)
    assert "transaction" not in api("messages", topic="orders", limit=1)["messages"][0]


def plain():
    create("orders", partitions=3)
    messages()
    name = "<b>../&?#\u202e"
    consumer = Consumer({**client, "group.id": name, "enable.auto.commit": False})
    consumer.subscribe(["orders"])
    until("the consumer has its partitions", lambda: [consumer.poll(0.1), consumer.assignment()][1])
    consumer.commit(offsets=[TopicPartition("orders", p, 10) for p in range(3)], asynchronous=False)
    until("the lag shows", lambda: [g.get("lag") for g in api("groups")["rows"]] == [62])
    assert api("group", name=name)["members"][0]["holds"] == [{"topic": "orders", "partitions": "0-2"}]
    until("the topic shows", lambda: [t["name"] for t in api("topics")["rows"]] == ["orders"])
    until("the group shows in the log", lambda: api("topic", name="orders")["groups"])
    until("all is well", lambda: api("overview")["judgement"]["state"] == "healthy")
    until("there is a history", lambda: any(api("history")["series"][0]["values"]))
    api("history", group=name, span="day")
    assert any("orders" in event["text"] for event in api("timeline")["events"])
    assert b"<h1>The cluster is healthy</h1>" in fetch("/status")[1]
    api("overview", headers={"Host": "evil.example"}, status=421)
    consumer.close()
    transactions()
    described = {(path, method) for path, methods in document["paths"].items() for method in methods}
    assert described - asked == {("/session", "post"), ("/session", "delete")}, described - asked


def allow(topic, operation, host="*"):
    rule = kafka.AclBinding(
        kafka.ResourceType.TOPIC, topic, "LITERAL", "User:Kate", host, operation, "ALLOW"
    )
    done(lambda: admin.create_acls([rule]))


def secure():
    # Not the kind that the console tries first.
    kind = kafka.ScramCredentialInfo(kafka.ScramMechanism.SCRAM_SHA_256, 4096)
    user = kafka.UserScramCredentialUpsertion("Kate", kind, b"secret")
    done(lambda: admin.alter_user_scram_credentials([user]))
    create("hers", "seen", "private")
    allow("seen", "DESCRIBE")
    allow("hers", "READ")
    page = api("session")["token"]
    api("topics", token=page, status=401)
    assert b"it needs a login" in fetch("/status")[1]
    kate = {"user": "Kate", "password": "secret"}
    api("session", "POST", kate, status=403)
    token = api("session", "POST", kate, page)["token"]
    until("she sees hers", lambda: [t["name"] for t in api("topics", token=token)["rows"]] == ["hers", "seen"])
    assert api("overview", token=token)["judgement"]["state"] == "unknown"
    producer = Producer(client)
    for topic in ("hers", "seen", "private"):
        producer.produce(topic, "one")
    assert producer.flush(60) == 0
    assert values(api("messages", topic="hers", token=token)) == ["one"]
    for topic in ("seen", "private"):
        api("messages", topic=topic, token=token, status=403)
        api("download", topic=topic, partition=0, offset=0, token=token, status=403)
    api("timeline", token=token, status=403)
    new = {"topic": "hers", "value": "two"}
    assert "cluster" not in api("messages", "POST", new, token, 403).lower()
    allow("hers", "WRITE")
    assert until("she may write", lambda: api("messages", "POST", new, token, None))["offset"] == 1

    # Through a proxy she is at another machine, where a rule for this one must not count.
    far = {"X-Forwarded-For": "203.0.113.7"}
    api("messages", topic="hers", token=token, headers=far)
    allow("private", "READ", "127.0.0.1")
    until("the rule counts here", lambda: api("messages", topic="private", token=token, status=None))
    assert "names a host" in api("messages", topic="private", token=token, headers=far, status=403)
    # Nor does it help to write her name in another way that logins take.
    other = api("session", "POST", {**kate, "user": "\N{KELVIN SIGN}ate"}, page)["token"]
    assert "names a host" in api("messages", topic="private", token=other, headers=far, status=403)

    api("session", "DELETE", token=other)
    api("topics", token=other, status=401)
    done(lambda: admin.alter_user_scram_credentials([kafka.UserScramCredentialDeletion("Kate", kind.mechanism)]))
    until("a deleted user is out", lambda: not api("messages", topic="hers", token=token, status=None))
    for _ in range(5):
        api("session", "POST", kate, page, 401)
    api("session", "POST", kate, page, 429)
    until("the journal tells", lambda: "typed into the console" in open(log_file).read())


{"plain": plain, "secure": secure}[scenario]()
