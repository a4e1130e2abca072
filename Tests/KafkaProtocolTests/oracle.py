#!/usr/bin/env python3
"""Random messages from kio for Martlet, and from Martlet for kio: OracleTests runs it.

    oracle.py draw MESSAGE COUNT SEED FOLDER    writes COUNT messages of each version to two files:
                                                `kio`: Kafka's fields, written by kio
                                                `own`: the fields of Martlet's schema
    oracle.py check MESSAGE FILE                reads Martlet's messages with kio, writes them again
                                                and prints how many there were, or ends with 1 and
                                                the first bytes that differ

What Martlet makes of `kio` must be the same bytes. What it makes of `own` is for `check`: kio must
read that to its end and write the same. A file has the version (int16), the length (int32) and the
bytes of one message after the other; there are no headers.
"""
import dataclasses
import functools
import io
import pathlib
import random
import re
import struct
import sys
import uuid

from kafka.protocol.schemas.fields.struct import StructField
from kio.schema.errors import ErrorCode
from kio.serial import entity_reader, entity_writer
from kio.serial._introspect import classify_field

from make_golden import (
    BITS, DROPPED, SCHEMA, in_versions, kafka_json, kafka_python_names, kio_bytes, kio_class,
    kio_name, messages)

# Tags from here on are Martlet's own. kio reads over them and cannot write them.
FIRST_OWN_TAG = 10_000
# 9999-12-31, the last day that kio can hold, in milliseconds.
LAST_TIME = 253_402_214_400_000


# Values of one type: functions of a random.Random.

def integer(low, high):
    def draw(source):
        if source.random() < 0.4:
            return source.choice([low, high, 0, 1, max(low, -1)])
        return source.randint(low, high) >> source.randrange(high.bit_length())
    return draw


def length(source):
    """Mostly short; sometimes around the lengths at which a varint grows by a byte."""
    chance = source.random()
    if chance < 0.002:
        return source.randint(16_382, 16_385)
    return source.randint(125, 129) if chance < 0.02 else source.randrange(12)


def text(source):
    size = length(source)
    if source.random() < 0.7:
        return "".join(source.choices("aZ09.-_ \0", k=size))
    # One to four bytes each: all together stay below the 32,767 of old versions.
    return "".join(source.choices("aé猫\U0001F426", k=min(size, 129)))


def number(source):
    if source.random() < 0.3:
        return source.choice([0.0, -0.0, 5e-324, -1.7976931348623157e308, 0.1])
    return source.uniform(-1, 1) * 2.0 ** source.randint(-1000, 1000)


# By kio's names of types: it holds times and known errors only.
SCALARS = {kind: integer(-(1 << bits - 1), (1 << bits - 1) - 1) for kind, bits in BITS.items()} | {
    "uint16": integer(0, 0xFFFF),
    "float64": number,
    "bool": lambda source: source.random() < 0.5,
    "uuid": lambda source: uuid.UUID(int=source.choice([0, source.getrandbits(128)])),
    "string": text,
    "bytes": lambda source: source.randbytes(length(source)),
    "records": lambda source: source.randbytes(length(source)),
    "error_code": lambda source: source.choice(ERRORS),
    "timedelta_i32": integer(-(1 << 31), (1 << 31) - 1),
    "timedelta_i64": integer(-LAST_TIME, LAST_TIME),
    "datetime_i64": integer(0, LAST_TIME),
}
ERRORS = [error.value for error in ErrorCode]


def array(element, is_structure):
    def draw(source):
        chance = source.random()
        if chance < 0.003:
            count = source.randint(126, 129)
        else:
            count = int(chance * (3 if is_structure else 5))
        return [element(source) for _ in range(count)]
    return draw


def or_null(value):
    return lambda source: value(source) if source.random() < 0.75 else None


# Structures.

def structure(fields, version, entity):
    """Draws a dictionary from the names of fields, given as JSON, to values that kio can hold."""
    known = {kio_name(field.name): field for field in dataclasses.fields(entity)}
    parts = []
    for field in fields:
        if in_versions(field["versions"], version):
            is_tagged = in_versions(field.get("taggedVersions"), version)
            theirs = known[kio_name(field["name"])]
            parts.append((field["name"], 0.6 if is_tagged else 1, value(field, version, theirs)))

    def draw(source):
        return {name: part(source) for name, chance, part in parts if source.random() < chance}
    return draw


def value(field, version, theirs):
    fields = field.get("fields")
    if fields:
        draw = structure(fields, version, classify_field(theirs).type_)
    else:
        draw = SCALARS[theirs.metadata["kafka_type"]]
    if field["type"].startswith("[]"):
        draw = array(draw, fields is not None)
    return or_null(draw) if in_versions(field.get("nullableVersions"), version) else draw


def schema_json(message):
    """A message of Martlet's schema in the form of Kafka's JSON."""
    lines = iter(SCHEMA.read_text().splitlines())
    head = next(line for line in lines if line.startswith(f"message {message} "))
    json = {"type": "data", "name": message, "fields": [],
            "versions": re.search(r" versions=(\S+)", head)[1],
            "flexibleVersions": re.search(r" flexible=(\S+)", head)[1]}
    parents = [json]
    for line in lines:
        if not line.strip():
            break
        if line.lstrip().startswith("#"):
            continue
        depth = (len(line) - len(line.lstrip())) // 4
        name, kind, *rest = line.split()
        options = dict(option.split("=", 1) for option in rest)
        versions = options.get("versions", "0+")
        field = {"name": name, "versions": versions,
                 "type": re.sub(r"\[(\w+)\]", r"[]\1", kind.rstrip("?"))}
        if kind.endswith("?"):
            field["nullableVersions"] = options.get("null", versions)
        if "tag" in options:
            field |= {"tag": int(options["tag"]), "taggedVersions": versions}
        del parents[depth:]
        parents.append(field)
        if field.get("tag", 0) < FIRST_OWN_TAG:
            parents[depth - 1].setdefault("fields", []).append(field)
    return json


# Files.

def write_messages(path, source, count, versions, make):
    """Writes `count` messages of each version; `make(version)` gives what draws their bytes."""
    with open(path, "wb") as file:
        for version in versions:
            draw = make(version)
            for _ in range(count):
                data = draw(source)
                file.write(struct.pack(">hi", version, len(data)) + data)


def draw_messages(message, count, seed, folder):
    name, key, low, high = next(each for each in messages() if each[0] == message)
    theirs, ours = kafka_json(name), schema_json(name)

    def kio_messages(version):
        entity = kio_class(name, key, version)
        values = structure(theirs["fields"], version, entity)
        return lambda source: kio_bytes(entity, values(source))

    def own_messages(version):
        values = structure(ours["fields"], version, kio_class(name, key, version))
        is_flexible = in_versions(ours["flexibleVersions"], version)
        encode = functools.partial(
            StructField(ours).encode, version=version, compact=is_flexible, tagged=is_flexible)
        return lambda source: encode(kafka_python_names(values(source)))

    source = random.Random(f"{name} {seed}")
    folder = pathlib.Path(folder)
    versions = [each for each in range(low, high + 1) if (key, each) not in DROPPED]
    write_messages(folder / "kio", source, count, versions, kio_messages)
    write_messages(folder / "own", source, count, versions, own_messages)


def check_messages(message, file):
    name, key, _, _ = next(each for each in messages() if each[0] == message)
    data = pathlib.Path(file).read_bytes()
    position = count = 0
    while position < len(data):
        version, size = struct.unpack_from(">hi", data, position)
        position += 6
        ours = data[position:position + size]
        position += size
        count += 1
        entity = kio_class(name, key, version)
        try:
            copy, end = entity_reader(entity)(ours, 0)
            out = io.BytesIO()
            entity_writer(entity)(out, copy)
        except Exception as error:
            sys.exit(f"{name} {version}, message {count}: kio says {error!r} to\n{ours.hex()}")
        theirs = out.getvalue()
        if end != size or theirs != ours:
            sys.exit(f"{name} {version}, message {count}: kio reads {end} of {size} bytes of\n"
                     f"{ours.hex()}\nand writes\n{theirs.hex()}")
    print(count)


if __name__ == "__main__":
    if sys.argv[1] == "draw":
        draw_messages(sys.argv[2], int(sys.argv[3]), sys.argv[4], sys.argv[5])
    else:
        check_messages(sys.argv[2], sys.argv[3])
