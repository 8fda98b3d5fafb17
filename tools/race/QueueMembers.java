import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.BooleanSupplier;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Java members of share groups that call commitSync after each poll, for `cargo xtask race --queues`.
 *
 * <p>Arguments: bootstrap, topic, its partitions, its records, milliseconds of the warm-up and of the measurement, the
 * process id of a leader that is killed at the end or 0, and a file that gets one line for each figure.
 */
public class QueueMembers {
    /** What Kafka does for a fetch from a backlog grows with fetch.max.bytes, so one group lowers it. */
    static final int DEFAULT_FETCH_BYTES = 50 << 20, SMALL_FETCH_BYTES = 128 << 10;
    static String bootstrap, topic;
    static final List<String> FIGURES = new ArrayList<>();

    /** Records of one partition that a commit has confirmed. Times are in nanoseconds. */
    record Confirmed(int partition, int records, long polled, long sent, long answered) {}

    public static void main(String[] args) throws Exception {
        bootstrap = args[0];
        topic = args[1];
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", bootstrap))) {
            var earliest = new ConfigEntry("share.auto.offset.reset", "earliest");
            for (String group : List.of("bulk", "small", "single")) {
                admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, group),
                        List.of(new AlterConfigOp(earliest, AlterConfigOp.OpType.SET)))).all().get();
            }
        }
        // Kafka confirms a setting before its brokers have it.
        Thread.sleep(500);
        bulk(Long.parseLong(args[3]));
        long warmUpMs = Long.parseLong(args[4]), lengthMs = Long.parseLong(args[5]);
        single("small", SMALL_FETCH_BYTES, warmUpMs, lengthMs).stop();
        Group group = single("single", DEFAULT_FETCH_BYTES, warmUpMs, lengthMs);
        if (!args[6].equals("0")) {
            kill(group, Integer.parseInt(args[2]), Long.parseLong(args[6]));
        }
        Files.write(Path.of(args[7]), FIGURES);
        Runtime.getRuntime().halt(0);
    }

    /** The first third of the topic is the warm-up. In the last tenth some partitions have run dry. */
    static void bulk(long records) throws InterruptedException {
        Group group = new Group("bulk", 4, 500, "batch_optimized", DEFAULT_FETCH_BYTES);
        await(() -> group.records.get() >= records / 3);
        long from = System.nanoTime();
        await(() -> group.records.get() >= records * 9 / 10);
        FIGURES.add("bulk " + rate(group.between(from, System.nanoTime()), System.nanoTime() - from));
        group.stop();
    }

    /** The classes of the client are loaded by now, so the first record waits only for the servers. */
    static Group single(String name, int fetchBytes, long warmUpMs, long lengthMs) throws InterruptedException {
        Group group = new Group(name, 8, 1, "record_limit", fetchBytes);
        group.joined.await();
        FIGURES.add(name + "-first " + (group.firstRecord.get() - group.subscribed) / 1e6);
        Thread.sleep(warmUpMs);
        long from = System.nanoTime();
        Thread.sleep(lengthMs);
        long to = System.nanoTime();
        List<Confirmed> measured = group.between(from, to);
        long[] latencies = measured.stream().mapToLong(it -> it.answered - it.sent).sorted().toArray();
        FIGURES.add(name + "-rate " + rate(measured, to - from));
        FIGURES.add(name + "-p99 " + latencies[latencies.length * 99 / 100] / 1e6);
        return group;
    }

    /** The pause is the longest time in which one partition had no confirmation. */
    static void kill(Group group, int partitions, long pid) throws InterruptedException {
        long killed = System.nanoTime(), surelyDead = killed + 200_000_000;
        ProcessHandle.of(pid).orElseThrow().destroyForcibly();
        await(() -> IntStream.range(0, partitions).allMatch(it -> group.newest.get(it).polled > surelyDead));
        // The lowest available records come first, so one that was lost is back by then.
        Thread.sleep(1_000);
        long[] last = new long[partitions];
        long pause = 0;
        for (Confirmed one : group.between(killed, System.nanoTime())) {
            pause = Math.max(pause, one.answered - Math.max(killed, last[one.partition]));
            last[one.partition] = Math.max(last[one.partition], one.answered);
        }
        FIGURES.add("pause " + pause / 1e6);
        FIGURES.add("lost " + group.lost.get());
    }

    static double rate(List<Confirmed> confirmed, long nanoseconds) {
        return confirmed.stream().mapToLong(Confirmed::records).sum() * 1e9 / nanoseconds;
    }

    static void await(BooleanSupplier holds) throws InterruptedException {
        while (!holds.getAsBoolean()) {
            Thread.sleep(2);
        }
    }

    /** Members with a thread each. They begin together, when each has got its first records. */
    static class Group {
        final Queue<Confirmed> confirmed = new ConcurrentLinkedQueue<>();
        final Map<Integer, Confirmed> newest = new ConcurrentHashMap<>();
        /** When each record was confirmed, by offset and partition. Kept for members that take single records. */
        final Map<Long, Long> confirmedAt = new ConcurrentHashMap<>();
        final AtomicLong records = new AtomicLong(), lost = new AtomicLong(), firstRecord = new AtomicLong();
        final List<Thread> threads = new ArrayList<>();
        final CountDownLatch joined;
        final long subscribed;
        volatile boolean isOver;

        Group(String name, int members, int pollRecords, String mode, int fetchBytes) {
            joined = new CountDownLatch(members);
            Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "group.id", name,
                    "max.poll.records", pollRecords, "share.acquire.mode", mode, "fetch.max.bytes", fetchBytes);
            for (int member = 0; member < members; member++) {
                var consumer = new KafkaShareConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
                threads.add(new Thread(() -> work(consumer, pollRecords == 1)));
            }
            subscribed = System.nanoTime();
            threads.forEach(Thread::start);
        }

        void work(KafkaShareConsumer<byte[], byte[]> consumer, boolean remembers) {
            try (consumer) {
                consumer.subscribe(List.of(topic));
                while (consumer.poll(Duration.ofMillis(100)).isEmpty()) {
                    // It has no partition yet.
                }
                firstRecord.compareAndSet(0, System.nanoTime());
                consumer.commitSync();
                joined.countDown();
                joined.await();
                while (!isOver) {
                    turn(consumer, remembers);
                }
            } catch (InterruptedException | RuntimeException failure) {
                failure.printStackTrace();
                Runtime.getRuntime().halt(1);
            }
        }

        void turn(KafkaShareConsumer<byte[], byte[]> consumer, boolean remembers) {
            long polled = System.nanoTime();
            var taken = consumer.poll(Duration.ofMillis(100));
            long sent = System.nanoTime();
            var results = consumer.commitSync();
            long answered = System.nanoTime();
            results.forEach((partition, failure) -> {
                var own = taken.records(partition.topicPartition());
                for (int index = 0; remembers && index < own.size(); index++) {
                    long key = own.get(index).offset() * 1_000 + partition.partition();
                    Long before = failure.isEmpty() ? confirmedAt.putIfAbsent(key, answered) : confirmedAt.get(key);
                    lost.addAndGet(before != null && before < polled ? 1 : 0);
                }
                if (failure.isEmpty() && !own.isEmpty()) {
                    var one = new Confirmed(partition.partition(), own.size(), polled, sent, answered);
                    confirmed.add(one);
                    newest.put(one.partition, one);
                    records.addAndGet(one.records);
                }
            });
        }

        List<Confirmed> between(long from, long to) {
            return confirmed.stream().filter(it -> it.answered >= from && it.answered < to).toList();
        }

        void stop() throws InterruptedException {
            isOver = true;
            for (Thread thread : threads) {
                thread.join();
            }
        }
    }
}
