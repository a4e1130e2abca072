import java.time.Duration;
import java.util.*;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.serialization.*;

/**
 * A share group with the official Java client: its members, and its offsets.
 *
 * <p>Called as {@code java -cp JARS ShareJavaClient.java BOOTSTRAP TOPIC}; exits 0 if the cluster
 * did what a Kafka cluster does. The group has the topic's name.
 */
public final class ShareJavaClient {
    static final int PARTITIONS = 3;
    static final int COUNT = 600;
    static String bootstrap;
    static String topic;
    static Admin admin;

    interface Condition {
        boolean holds() throws Exception;
    }

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        topic = arguments[1];
        admin = Admin.create(Map.of("bootstrap.servers", bootstrap));
        try {
            prepare();
            acknowledgeEach();
            alterOffsets();
            acknowledgeAll();
            deleteOffsets();
        } catch (Throwable failure) {
            failure.printStackTrace();
            System.exit(1);
        }
        System.out.println("shares: ok");
        System.exit(0);
    }

    static void equal(Object got, Object wanted, String what) {
        if (wanted.equals(got)) return;
        throw new AssertionError(what + ": got " + got + ", wanted " + wanted);
    }

    static void until(String what, Condition condition) throws Exception {
        long end = System.nanoTime() + 60_000_000_000L;
        while (!condition.holds()) {
            if (System.nanoTime() > end) throw new AssertionError(what + ": not within 60 s");
            Thread.sleep(5);
        }
    }

    static AlterConfigOp set(String key, String value) {
        return new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET);
    }

    /** Writes records in a transaction that is committed, behind one that is aborted. */
    static void prepare() throws Exception {
        var group = new ConfigResource(ConfigResource.Type.GROUP, topic);
        var settings = List.of(
            set("share.auto.offset.reset", "earliest"),
            set("share.isolation.level", "read_committed"),
            set("share.heartbeat.interval.ms", "200"));
        admin.incrementalAlterConfigs(Map.of(group, settings)).all().get();
        admin.createTopics(List.of(new NewTopic(topic, PARTITIONS, (short) 3))).all().get();
        Map<String, Object> options =
            Map.of("bootstrap.servers", bootstrap, "transactional.id", topic);
        try (var producer =
                new KafkaProducer<>(options, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            for (boolean commits : List.of(false, true)) {
                producer.beginTransaction();
                for (int number = 0; number < COUNT; number++) {
                    String value = commits ? "" + number : "aborted";
                    producer.send(new ProducerRecord<>(topic, number % PARTITIONS, null, value));
                }
                producer.flush();
                if (commits) producer.commitTransaction();
                else producer.abortTransaction();
            }
        }
    }

    static KafkaShareConsumer<String, String> member(Map<String, Object> own) {
        var options = new HashMap<>(own);
        options.put("bootstrap.servers", bootstrap);
        options.put("group.id", topic);
        var member =
            new KafkaShareConsumer<>(options, new StringDeserializer(), new StringDeserializer());
        member.subscribe(List.of(topic));
        return member;
    }

    static void commit(KafkaShareConsumer<String, String> member) {
        for (var error : member.commitSync().values()) equal(error, Optional.empty(), "commit");
    }

    static Map<TopicPartition, SharePartitionOffsetInfo> offsets() throws Exception {
        return admin.listShareGroupOffsets(Map.of(topic, new ListShareGroupOffsetsSpec()))
            .partitionsToOffsetInfo(topic).get();
    }

    static long lag() throws Exception {
        long lag = 0;
        for (var info : offsets().values()) lag += info == null ? 1 : info.lag().orElseThrow();
        return lag;
    }

    /** Two members take ten records at a time, and accept, release, reject and renew them. */
    static void acknowledgeEach() throws Exception {
        Map<String, Object> options = Map.of(
            "share.acknowledgement.mode", "explicit",
            "share.acquire.mode", "record_limit",
            "max.poll.records", 10);
        var members = List.of(member(options), member(options));
        var counts = new TreeMap<Integer, List<Integer>>();
        until("the group is done", () -> {
            for (var member : members) {
                var records = member.poll(Duration.ofMillis(20));
                equal(records.count() <= 10, true, "at most ten records");
                for (var record : records) {
                    int number = Integer.parseInt(record.value());
                    var seen = counts.computeIfAbsent(number, key -> new ArrayList<>());
                    seen.add((int) record.deliveryCount().orElseThrow());
                    member.acknowledge(record, verdict(number, seen.size()));
                }
                commit(member);
            }
            return counts.size() == COUNT && lag() == 0;
        });
        for (var entry : counts.entrySet()) {
            // A record that is renewed comes with the next poll, as the same delivery.
            var wanted = switch (entry.getKey() % 50) {
                case 1 -> List.of(1, 2);
                case 3 -> List.of(1, 1);
                default -> List.of(1);
            };
            equal(entry.getValue(), wanted, "deliveries of " + entry.getKey());
        }
        equal(members.get(0).acquisitionLockTimeoutMs().orElse(30_000), 30_000, "the lock");
        try {
            admin.alterShareGroupOffsets(topic, Map.of(new TopicPartition(topic, 0), 0L)).all().get();
            throw new AssertionError("offsets of a group with members were altered");
        } catch (ExecutionException error) {
            equal(error.getCause().getClass(), GroupNotEmptyException.class, "the refusal");
        }
        for (var member : members) member.close();
    }

    static AcknowledgeType verdict(int number, int times) {
        if (times > 1) return AcknowledgeType.ACCEPT;
        return switch (number % 50) {
            case 1 -> AcknowledgeType.RELEASE;
            case 2 -> AcknowledgeType.REJECT;
            case 3 -> AcknowledgeType.RENEW;
            default -> AcknowledgeType.ACCEPT;
        };
    }

    static void alterOffsets() throws Exception {
        var starts = new HashMap<TopicPartition, Long>();
        for (var partition : offsets().keySet()) starts.put(partition, 0L);
        equal(starts.size(), PARTITIONS, "partitions with offsets");
        admin.alterShareGroupOffsets(topic, starts).all().get();
        equal(lag(), 2L * (COUNT + PARTITIONS), "the lag with markers and aborted records");
    }

    /** One member with the default settings reads everything again. */
    static void acknowledgeAll() throws Exception {
        try (var member = member(Map.of())) {
            var values = new ArrayList<String>();
            until("all records come again", () -> {
                for (var record : member.poll(Duration.ofMillis(50))) values.add(record.value());
                return values.size() >= COUNT && lag() == 0;
            });
            equal(values.size(), COUNT, "records");
            equal(new HashSet<>(values).size(), COUNT, "different records");
        }
    }

    static void deleteOffsets() throws Exception {
        admin.deleteShareGroupOffsets(topic, Set.of(topic)).all().get();
        equal(offsets(), Map.of(), "offsets after their deletion");
        admin.deleteShareGroups(List.of(topic)).all().get();
    }
}
