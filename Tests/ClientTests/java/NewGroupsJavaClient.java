import java.time.Duration;
import java.util.*;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;

/**
 * The official Java client with {@code group.protocol=consumer}, alone and beside classic members.
 *
 * <p>Called like KafkaJavaClient. The group has the name of the topic.
 */
public final class NewGroupsJavaClient {
    static final int PARTITIONS = 6;
    static String bootstrap;
    static String topic;
    static Admin admin;
    static final Map<TopicPartition, String> owners = new ConcurrentHashMap<>();
    static final Queue<String> values = new ConcurrentLinkedQueue<>();
    static final Queue<String> faults = new ConcurrentLinkedQueue<>();

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[1];
        topic = arguments[2];
        admin = Admin.create(Map.of("bootstrap.servers", bootstrap));
        create(topic, PARTITIONS);
        var interval = new ConfigEntry("consumer.heartbeat.interval.ms", "300");
        admin.incrementalAlterConfigs(Map.of(
            new ConfigResource(ConfigResource.Type.GROUP, topic),
            List.of(new AlterConfigOp(interval, AlterConfigOp.OpType.SET)))).all().get();
        switch (arguments[0]) {
            case "consumers" -> consumers();
            case "eager" -> mixed(RangeAssignor.class);
            case "cooperative" -> mixed(CooperativeStickyAssignor.class);
            default -> throw new IllegalArgumentException(arguments[0]);
        }
        equal(List.copyOf(faults), List.of(), "faults");
        System.out.println(arguments[0] + ": ok");
        System.exit(0);
    }

    /** A consumer on a thread of its own, which commits what it has read before it lets go. */
    static final class Member extends Thread implements ConsumerRebalanceListener {
        final KafkaConsumer<String, String> consumer;
        final String pattern;
        volatile boolean isLeaving;
        volatile int revoked;

        Member(String name, String pattern, Map<String, Object> more) {
            super(name);
            this.pattern = pattern;
            Map<String, Object> settings = new HashMap<>(Map.of(
                "bootstrap.servers", bootstrap, "group.id", topic, "group.protocol", "consumer",
                "auto.offset.reset", "earliest", "fetch.max.wait.ms", 100));
            settings.putAll(more);
            consumer =
                new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
            setDaemon(true);
            start();
        }

        @Override public void run() {
            try (consumer) {
                if (pattern == null) consumer.subscribe(List.of(topic), this);
                else consumer.subscribe(new SubscriptionPattern(pattern), this);
                while (!isLeaving) {
                    for (var record : consumer.poll(Duration.ofMillis(50))) values.add(record.value());
                }
            } catch (RuntimeException failure) {
                faults.add(getName() + ": " + failure);
            }
        }

        @Override public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
            for (var one : partitions) {
                if (owners.putIfAbsent(one, getName()) != null) faults.add(one + " has two readers");
            }
        }

        @Override public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
            revoked += partitions.size();
            partitions.forEach(owners::remove);
        }

        @Override public void onPartitionsLost(Collection<TopicPartition> partitions) {
            faults.add(getName() + " has lost " + partitions);
        }

        void leave() throws InterruptedException {
            isLeaving = true;
            join();
        }
    }

    static void equal(Object got, Object wanted, String what) {
        if (!wanted.equals(got)) throw new AssertionError(what + ": got " + got + ", wanted " + wanted);
    }

    static void until(String what, Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + Duration.ofSeconds(60).toNanos();
        while (!condition.call()) {
            equal(List.copyOf(faults), List.of(), "faults");
            equal(System.nanoTime() < deadline, true, "within 60 s: " + what + ", " + owners);
            Thread.sleep(50);
        }
    }

    static void create(String name, int partitions) throws Exception {
        admin.createTopics(List.of(new NewTopic(name, partitions, (short) 3))).all().get();
    }

    static void each(int count, Member... members) throws Exception {
        until("each member has " + count, () -> Arrays.stream(members)
            .allMatch(one -> Collections.frequency(owners.values(), one.getName()) == count));
    }

    static ConsumerGroupDescription describe() throws Exception {
        return admin.describeConsumerGroups(List.of(topic)).all().get().get(topic);
    }

    /** Each partition gets a record, which is read once, and nothing older is read again. */
    static void writeAndRead(String tag) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap);
        try (var producer =
                new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (int i = 0; i < PARTITIONS; i++) {
                producer.send(new ProducerRecord<>(topic, i, "key", tag)).get();
            }
        }
        until("the records " + tag, () -> Collections.frequency(values, tag) >= PARTITIONS);
        equal(List.copyOf(values), Collections.nCopies(PARTITIONS, tag), "records");
        values.clear();
    }

    static void consumers() throws Exception {
        Map<String, Object> fixed = Map.of("group.instance.id", "one");
        var first = new Member("first", topic + "(-\\d+)?", Map.of());
        each(6, first);
        writeAndRead("alone");
        var second = new Member("second", null, fixed);
        each(3, first, second);
        writeAndRead("together");
        second.leave();
        var back = new Member("back", null, fixed);
        each(3, first, back);
        equal(first.revoked, 3, "partitions that the first member has given up");
        writeAndRead("back");
        equal(describe().type(), GroupType.CONSUMER, "type");
        back.leave();
        var removal = new RemoveMembersFromConsumerGroupOptions(List.of(new MemberToRemove("one")));
        admin.removeMembersFromConsumerGroup(topic, removal).all().get();
        create(topic + "-1", 1);
        each(7, first);
        first.leave();
        equal(describe().groupState(), GroupState.EMPTY, "state");
        var offsets = admin.listConsumerGroupOffsets(topic).partitionsToOffsetAndMetadata().get();
        equal(offsets.get(new TopicPartition(topic, 0)).offset(), 3L, "offset");
        admin.deleteConsumerGroups(List.of(topic)).all().get();
    }

    static void mixed(Class<?> assignor) throws Exception {
        Map<String, Object> classic = Map.of("group.protocol", "classic",
            "heartbeat.interval.ms", 200, "partition.assignment.strategy", assignor.getName());
        var old = new Member("old", null, classic);
        each(6, old);
        writeAndRead("classic");
        var modern = new Member("new", null, Map.of());
        each(3, old, modern);
        var older = new Member("older", null, classic);
        each(2, old, older, modern);
        equal(describe().type(), GroupType.CONSUMER, "type after the upgrade");
        writeAndRead("mixed");
        modern.leave();
        until("the downgrade", () -> {
            var group = describe();
            return group.type() == GroupType.CLASSIC && group.groupState() == GroupState.STABLE;
        });
        each(3, old, older);
        writeAndRead("classic again");
        old.leave();
        older.leave();
    }
}
