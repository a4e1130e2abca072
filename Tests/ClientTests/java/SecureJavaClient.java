import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.ExecutionException;
import javax.security.auth.callback.Callback;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.*;
import org.apache.kafka.common.serialization.*;

/**
 * The official Java client against a cluster that asks who it is.
 *
 * <p>Called as {@code java -cp JARS SecureJavaClient.java MECHANISM BOOTSTRAP TOPIC FOLDER ADMIN}, with
 * the certificates and tokens of secure.py's users in FOLDER, and the brokers that ask for certificates
 * as ADMIN; exits 0 if it could write and read, nowhere else, and not while its right was taken away.
 */
public final class SecureJavaClient {
    private static final String PASSWORD = "open sesame, or: \"never\", \\ = ,";

    /** A token that the client takes for valid, so that the broker has to judge it. */
    public record Token(String value, Set<String> scope, long lifetimeMs, String principalName,
            Long startTimeMs) implements OAuthBearerToken {}

    /** Gives the token that stands in the settings. */
    public static final class TokenSource implements AuthenticateCallbackHandler {
        private String text;

        @Override
        public void configure(Map<String, ?> all, String mechanism, List<AppConfigurationEntry> jaas) {
            text = (String) jaas.get(0).getOptions().get("token");
        }

        @Override
        public void handle(Callback[] callbacks) {
            long now = System.currentTimeMillis();
            for (Callback callback : callbacks) {
                if (callback instanceof OAuthBearerTokenCallback wanted) {
                    wanted.token(new Token(text, Set.of(), now + 3_600_000, "robot", now));
                }
            }
        }

        @Override
        public void close() {}
    }

    private static Map<String, Object> trusting(String brokers, Path folder) {
        Map<String, Object> found = new HashMap<>();
        found.put("bootstrap.servers", brokers);
        found.put("ssl.truststore.type", "PEM");
        found.put("ssl.truststore.location", folder.resolve("client-ca.crt").toString());
        return found;
    }

    private static Map<String, Object> certificate(String brokers, Path folder, String name)
            throws Exception {
        Map<String, Object> found = trusting(brokers, folder);
        found.put("security.protocol", "SSL");
        found.put("ssl.keystore.type", "PEM");
        found.put("ssl.keystore.key", Files.readString(folder.resolve(name + ".key")));
        found.put("ssl.keystore.certificate.chain", Files.readString(folder.resolve(name + ".crt")));
        return found;
    }

    /** With a wrong password, the token is one that has expired. */
    private static Map<String, Object> settings(String[] arguments, String password)
            throws Exception {
        String mechanism = arguments[0];
        Path folder = Path.of(arguments[3]);
        if (mechanism.equals("certificate")) {
            return certificate(arguments[1], folder, "carol");
        }
        Map<String, Object> found = trusting(arguments[1], folder);
        found.put("security.protocol", "SASL_SSL");
        found.put("sasl.mechanism", mechanism);
        if (mechanism.equals("OAUTHBEARER")) {
            Path token = folder.resolve(password.equals(PASSWORD) ? "oauth.token" : "expired.token");
            found.put("sasl.login.callback.handler.class", TokenSource.class);
            found.put(
                    "sasl.jaas.config",
                    OAuthBearerLoginModule.class.getName()
                            + " required token=\""
                            + Files.readString(token)
                            + "\";");
            return found;
        }
        String module =
                mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
        String escaped = password.replace("\\", "\\\\").replace("\"", "\\\"");
        found.put(
                "sasl.jaas.config",
                "org.apache.kafka.common.security."
                        + module
                        + " required username=\"alice\" password=\""
                        + escaped
                        + "\";");
        return found;
    }

    private static Class<?> send(Map<String, Object> settings, String topic, String text)
            throws Exception {
        Map<String, Object> own = new HashMap<>(settings);
        own.put("max.block.ms", 20000);
        StringSerializer serializer = new StringSerializer();
        try (KafkaProducer<String, String> producer =
                new KafkaProducer<>(own, serializer, serializer)) {
            producer.send(new ProducerRecord<>(topic, text)).get();
            return null;
        } catch (ExecutionException failure) {
            return failure.getCause().getClass();
        } catch (KafkaException failure) {
            return failure.getClass();
        }
    }

    /** Sends until the broker's answer is the wanted one: brokers hear of a rule one by one. */
    private static void sendUntil(Producer<String, String> producer, String topic, Class<?> wanted)
            throws Exception {
        Class<?> got;
        long end = System.nanoTime() + 60_000_000_000L;
        do {
            try {
                producer.send(new ProducerRecord<>(topic, "more")).get();
                got = null;
            } catch (ExecutionException failure) {
                got = failure.getCause().getClass();
            }
        } while (got != wanted && System.nanoTime() < end);
        equal(got, wanted, "writing while rights change");
    }

    /** Denies writing while a producer is at work, and allows it again. */
    private static void withdraw(String[] arguments) throws Exception {
        String topic = arguments[2];
        AclBinding denial =
                new AclBinding(
                        new ResourcePattern(ResourceType.TOPIC, topic, PatternType.LITERAL),
                        new AccessControlEntry(
                                "User:*", "*", AclOperation.WRITE, AclPermissionType.DENY));
        StringSerializer serializer = new StringSerializer();
        try (Admin admin = Admin.create(certificate(arguments[4], Path.of(arguments[3]), "admin"));
                Producer<String, String> producer =
                        new KafkaProducer<>(settings(arguments, PASSWORD), serializer, serializer)) {
            sendUntil(producer, topic, null);
            admin.createAcls(List.of(denial)).all().get();
            sendUntil(producer, topic, TopicAuthorizationException.class);
            admin.deleteAcls(List.of(denial.toFilter())).all().get();
            sendUntil(producer, topic, null);
        }
    }

    private static void equal(Object got, Object wanted, String what) {
        if (wanted == null ? got != null : !wanted.equals(got)) {
            System.err.println(what + ": got " + got + ", wanted " + wanted);
            System.exit(1);
        }
    }

    public static void main(String[] arguments) throws Exception {
        String topic = arguments[2];
        String text = UUID.randomUUID().toString();
        Map<String, Object> settings = settings(arguments, PASSWORD);
        equal(send(settings, topic, text), null, "writing");
        equal(send(settings, "salaries", text), TopicAuthorizationException.class, "another topic");
        Map<String, Object> reading = new HashMap<>(settings);
        reading.put("group.id", "secure-java-" + arguments[0]);
        reading.put("auto.offset.reset", "earliest");
        StringDeserializer deserializer = new StringDeserializer();
        boolean isRead = false;
        try (KafkaConsumer<String, String> consumer =
                new KafkaConsumer<>(reading, deserializer, deserializer)) {
            consumer.subscribe(List.of(topic));
            for (long end = System.nanoTime() + 60_000_000_000L;
                    !isRead && System.nanoTime() < end; ) {
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofSeconds(1))) {
                    isRead |= record.value().equals(text);
                }
            }
        }
        equal(isRead, true, "reading");
        if (!arguments[0].equals("certificate")) {
            Class<?> refusal = send(settings(arguments, "wrong"), topic, text);
            equal(refusal, SaslAuthenticationException.class, "a wrong password or token");
        }
        withdraw(arguments);
        System.exit(0);
    }
}
