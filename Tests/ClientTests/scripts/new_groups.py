"""confluent-kafka with group.protocol=consumer, alone and beside classic members."""

from confluent_kafka import (
    Consumer,
    ConsumerGroupState,
    ConsumerGroupType,
    KafkaError,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource

from scenario import PATIENCE, equal, expect, records, run, until
from with_confluent import create, send

CLASSIC = {"group.protocol": "classic", "heartbeat.interval.ms": 100}


class Group:
    """Consumers that are polled in turn; no partition may ever have two of them."""

    def __init__(self, bootstrap, name, partitions):
        self.bootstrap, self.name = bootstrap, name
        self.admin = create(bootstrap, name, partitions)
        self.members, self.owners, self.values, self.wrong, self.revoked = {}, {}, [], [], []
        entry = ConfigEntry(
            "consumer.heartbeat.interval.ms", "200", incremental_operation=AlterConfigOpType.SET
        )
        resource = ConfigResource(ConfigResource.Type.GROUP, name, incremental_configs=[entry])
        self.admin.incremental_alter_configs([resource])[resource].result(PATIENCE)

    def join(self, member, topics=None, **settings):
        def assigned(_, places):
            for place in places:
                if self.owners.setdefault((place.topic, place.partition), member) != member:
                    self.wrong.append(f"{place} has two readers")

        def revoked(_, places):
            for place in places:
                self.owners.pop((place.topic, place.partition), None)
                self.revoked.append(member)

        def lost(_, places):
            self.wrong.append(f"{member} has lost {places}")

        self.members[member] = Consumer(
            {
                "bootstrap.servers": self.bootstrap,
                "group.id": self.name,
                "group.protocol": "consumer",
                "auto.offset.reset": "earliest",
                "fetch.wait.max.ms": 100,
                **settings,
            }
        )
        self.members[member].subscribe(
            topics or [self.name], on_assign=assigned, on_revoke=revoked, on_lost=lost
        )
        return self.members[member]

    def leave(self, member):
        self.members.pop(member).close()

    def until(self, condition, what):
        def holds():
            for member in self.members.values():
                for message in member.consume(100, 0):
                    expect(not message.error(), f"{message.error()}")
                    self.values.append(message.value())
            equal(self.wrong, [], "faults")
            return condition()

        until(holds, what)

    def has(self, **counts):
        owners = self.owners.values()
        self.until(
            lambda: sorted(owners) == sorted(m for m, n in counts.items() for _ in range(n)),
            f"the members have {counts}",
        )

    def describe(self):
        return self.admin.describe_consumer_groups([self.name])[self.name].result(PATIENCE)

    def write_and_read(self, tag, partitions):
        """Each partition gets a record, which is read once, and nothing older is read again."""
        self.values.clear()
        written = records(partitions, tag)
        for partition, item in enumerate(written):
            send(self.bootstrap, self.name, [item], partition)
        self.until(lambda: len(self.values) >= partitions, f"the records {tag}")
        equal(sorted(self.values), sorted(value for _, value in written), f"the records {tag}")


def members(bootstrap, topic):
    group = Group(bootstrap, topic, 4)
    group.join("a")
    group.has(a=4)
    group.write_and_read("first", 4)
    group.join("b", **{"group.instance.id": "one"})
    group.has(a=2, b=2)
    equal(group.revoked, ["a", "a"], "who has given up partitions")
    group.write_and_read("second", 4)
    group.leave("b")
    group.join("back", **{"group.instance.id": "one"})
    group.has(a=2, back=2)
    equal(group.revoked, ["a", "a", "b", "b"], "after the return of a static member")
    group.write_and_read("third", 4)
    described = group.describe()
    equal((described.type, described.partition_assignor), (ConsumerGroupType.CONSUMER, "uniform"), "kind")
    listed = group.admin.list_consumer_groups(
        types={ConsumerGroupType.CONSUMER}, states={ConsumerGroupState.STABLE}
    )
    expect(topic in [one.group_id for one in listed.result(PATIENCE).valid], "it is not listed")
    error = group.admin.delete_consumer_groups([topic])[topic].exception(PATIENCE)
    equal(error.args[0].code(), KafkaError.NON_EMPTY_GROUP, "deleting it")
    group.leave("a")
    group.leave("back")


def patterns(bootstrap, topic):
    group = Group(bootstrap, topic, 2)
    reader = group.join("a", [f"^{topic}(-\\d+)?"], **{"group.remote.assignor": "range"})
    group.has(a=2)
    create(bootstrap, f"{topic}-x")
    create(bootstrap, f"{topic}-1")
    group.has(a=3)
    equal(group.describe().partition_assignor, "range", "assignor")
    writer = Producer({"bootstrap.servers": bootstrap, "transactional.id": topic})
    writer.init_transactions(PATIENCE)
    writer.begin_transaction()
    place = TopicPartition(topic, 0, 17)
    writer.send_offsets_to_transaction([place], reader.consumer_group_metadata(), PATIENCE)
    writer.commit_transaction(PATIENCE)
    equal(reader.committed([place], PATIENCE)[0].offset, 17, "the offset of a transaction")
    group.leave("a")
    until(lambda: not group.describe().members, "the group is empty")
    group.admin.delete_consumer_groups([topic])[topic].result(PATIENCE)


def mixed(bootstrap, topic, strategy):
    classic = {**CLASSIC, "partition.assignment.strategy": strategy}
    group = Group(bootstrap, topic, 6)
    group.join("old", **classic)
    group.has(old=6)
    group.write_and_read("classic", 6)
    group.members["old"].commit(asynchronous=False)
    group.join("new")
    group.has(old=3, new=3)
    group.join("older", **classic)
    group.has(old=2, older=2, new=2)
    equal(group.describe().type, ConsumerGroupType.CONSUMER, "after the upgrade")
    group.write_and_read("mixed", 6)
    for member in group.members.values():
        member.commit(asynchronous=False)
    group.leave("new")

    def is_classic():
        described = group.describe()
        return (described.type, described.state) == (ConsumerGroupType.CLASSIC, ConsumerGroupState.STABLE)

    group.until(is_classic, "the downgrade")
    group.has(old=3, older=3)
    group.write_and_read("classic again", 6)
    group.leave("old")
    group.leave("older")


if __name__ == "__main__":
    run({"members": members, "patterns": patterns, "mixed": mixed})
