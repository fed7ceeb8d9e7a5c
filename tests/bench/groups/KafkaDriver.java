import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.BitSet;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The driver for a Kafka share group (driver.py describes the commands). Each worker is a thread with its own consumer. */
public final class KafkaDriver {
    private static final int STREAMS = 10000;
    private static final int EVENT_BYTES = 256;
    private static final int PRODUCER_BATCH_BYTES = 16384; // the default
    private static final Duration WAIT = Duration.ofMillis(500);
    private static final long STALL_MS = 60000;

    private static String servers;
    private static Admin admin;

    private final String name; // of the topic and the group
    private final KafkaProducer<byte[], byte[]> producer;
    private final List<KafkaShareConsumer<byte[], byte[]>> consumers = new ArrayList<>();
    private final List<Thread> threads = new ArrayList<>();
    private long appended;
    private volatile boolean stops;

    // Guarded by this object's monitor.
    private final BitSet seen = new BitSet();
    private final ByteArrayOutputStream trace = new ByteArrayOutputStream();
    private int handled;
    private int unconfirmed;
    private long lastAckNs;

    private KafkaDriver(String name, int workers, int batch, int leaseMs) throws Exception {
        this.name = name;
        admin.createTopics(List.of(new NewTopic(name, 1, (short) 3))).all().get();
        admin.incrementalAlterConfigs(Map.of(
                new ConfigResource(ConfigResource.Type.GROUP, name),
                List.of(set("share.auto.offset.reset", "earliest"), set("share.record.lock.duration.ms", leaseMs))))
                .all().get();
        waitUntil("the topic has a leader", () -> leader() >= 0);
        // By default, the producer delays each record by up to 5 ms. Under load, it still forms batches.
        producer = new KafkaProducer<>(
                settings(Map.of("linger.ms", 0)), new ByteArraySerializer(), new ByteArraySerializer());
        producer.partitionsFor(name);
        // The faster mode, batch_optimized, delivers whole producer batches, and so cannot deliver one record at a time.
        var settings = settings(Map.of(
                "group.id", name,
                "share.acknowledgement.mode", "explicit",
                "share.acquire.mode", batch == 1 ? "record_limit" : "batch_optimized",
                "max.poll.records", batch,
                // The default of 50 MiB makes each fetch from a backlog much more expensive for the broker.
                "fetch.max.bytes", PRODUCER_BATCH_BYTES + 2 * batch * EVENT_BYTES));
        for (int i = 0; i < workers; i++) {
            var consumer = new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
            consumer.subscribe(List.of(name));
            consumers.add(consumer);
        }
        start();
        waitUntil("all workers have joined", () -> assignedMembers() == workers);
        joinThreads();
    }

    private static Map<String, Object> settings(Map<String, Object> more) {
        var settings = new HashMap<>(more);
        settings.put("bootstrap.servers", servers);
        return settings;
    }

    private static AlterConfigOp set(String key, Object value) {
        return new AlterConfigOp(new ConfigEntry(key, value.toString()), AlterConfigOp.OpType.SET);
    }

    private static long nowNs() {
        Instant now = Instant.now();
        return now.getEpochSecond() * 1_000_000_000L + now.getNano();
    }

    private static void waitUntil(String what, Callable<Boolean> condition) throws Exception {
        ExecutionException problem = null;
        for (long end = System.currentTimeMillis() + STALL_MS; System.currentTimeMillis() < end; Thread.sleep(100)) {
            try {
                if (condition.call()) {
                    return;
                }
            } catch (ExecutionException notYet) {
                problem = notYet;
            }
        }
        throw new IllegalStateException("timed out waiting until " + what, problem);
    }

    private int leader() throws Exception {
        var leader = admin.describeTopics(List.of(name)).allTopicNames().get().get(name).partitions().get(0).leader();
        return leader == null ? -1 : leader.id();
    }

    private long assignedMembers() throws Exception {
        return admin.describeShareGroups(List.of(name)).all().get().get(name).members().stream()
                .filter(member -> !member.assignment().topicPartitions().isEmpty())
                .count();
    }

    private long pending() throws Exception {
        var partitions = admin.listShareGroupOffsets(Map.of(name, new ListShareGroupOffsetsSpec())).all().get();
        return partitions.get(name).get(new TopicPartition(name, 0)).lag().orElseThrow();
    }

    private synchronized void handle(ConsumerRecords<byte[], byte[]> records, long receivedNs) {
        byte[] received = ByteBuffer.allocate(8).order(ByteOrder.LITTLE_ENDIAN).putLong(receivedNs).array();
        for (var record : records) {
            int number = (int) ByteBuffer.wrap(record.value()).order(ByteOrder.LITTLE_ENDIAN).getLong();
            if (!seen.get(number)) {
                seen.set(number);
                handled++;
            }
            trace.write(record.value(), 0, 16);
            trace.writeBytes(received);
        }
    }

    private synchronized void noteAck(boolean isConfirmed) {
        lastAckNs = nowNs();
        unconfirmed += isConfirmed ? 0 : 1;
    }

    private synchronized int handled() {
        return handled;
    }

    private void consume(KafkaShareConsumer<byte[], byte[]> consumer) {
        while (!stops) {
            var records = consumer.poll(WAIT);
            if (records.isEmpty()) {
                continue;
            }
            handle(records, nowNs());
            records.forEach(record -> consumer.acknowledge(record, AcknowledgeType.ACCEPT));
            noteAck(consumer.commitSync().values().stream().noneMatch(Optional::isPresent));
        }
    }

    private void start() {
        stops = false;
        consumers.forEach(consumer -> threads.add(new Thread(() -> consume(consumer))));
        threads.forEach(Thread::start);
    }

    private void joinThreads() throws InterruptedException {
        stops = true;
        for (Thread thread : threads) {
            thread.join();
        }
        threads.clear();
    }

    private void append(int count, int rate) {
        long begunNs = System.nanoTime();
        for (long i = 0; i < count; i++) {
            if (rate > 0) {
                LockSupport.parkNanos(begunNs + i * 1_000_000_000L / rate - System.nanoTime());
            }
            byte[] key = Long.toString(appended % STREAMS).getBytes();
            byte[] data = new byte[EVENT_BYTES];
            ThreadLocalRandom.current().nextBytes(data);
            ByteBuffer.wrap(data).order(ByteOrder.LITTLE_ENDIAN).putLong(appended++).putLong(nowNs());
            producer.send(new ProducerRecord<>(name, key, data), (stored, problem) -> {
                if (problem != null) {
                    fail(problem);
                }
            });
        }
        producer.flush();
    }

    private void await(int count) throws InterruptedException {
        long progressMs = System.currentTimeMillis();
        for (int before = 0; before < count && System.currentTimeMillis() - progressMs < STALL_MS; Thread.sleep(5)) {
            if (handled() > before) {
                before = handled();
                progressMs = System.currentTimeMillis();
            }
        }
    }

    private void stop(String path) throws Exception {
        joinThreads();
        Files.write(Path.of(path), trace.toByteArray());
        System.out.print(lastAckNs + " " + unconfirmed);
        trace.reset();
        unconfirmed = 0;
    }

    // Each consumer first waits for its outstanding fetch, so they are closed in parallel.
    private void close() throws Exception {
        consumers.forEach(consumer -> threads.add(new Thread(consumer::close)));
        threads.forEach(Thread::start);
        joinThreads();
        producer.close();
    }

    private static void fail(Throwable problem) {
        System.err.println(problem + (problem.getCause() != null ? ": " + problem.getCause() : ""));
        Runtime.getRuntime().halt(1);
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, problem) -> fail(problem));
        servers = arguments[0];
        admin = Admin.create(settings(Map.of()));
        var lines = new BufferedReader(new InputStreamReader(System.in));
        KafkaDriver session = null;
        for (String line; (line = lines.readLine()) != null; System.out.println()) {
            String[] words = line.split("\t");
            switch (words[0]) {
                case "open" -> session = new KafkaDriver(
                        words[1], Integer.parseInt(words[3]), Integer.parseInt(words[4]), Integer.parseInt(words[5]));
                case "start" -> session.start();
                case "append" -> session.append(Integer.parseInt(words[1]), Integer.parseInt(words[2]));
                case "await" -> session.await(Integer.parseInt(words[1]));
                case "stop" -> session.stop(words[1]);
                case "pending" -> System.out.print(session.pending());
                case "leader" -> System.out.print(session.leader());
                case "close" -> session.close();
                default -> throw new IllegalArgumentException("unknown command: " + words[0]);
            }
        }
        System.exit(0);
    }
}
