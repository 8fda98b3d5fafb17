import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicLongArray;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The rows about jobs in share groups; the argument names one. A queue is a topic of one partition and its group. */
public class ShareJobs {
    static final int SHRINK = Integer.getInteger("shrink");
    /** Measured turns of two groups that are compared, after one as a warm-up. */
    static final int TURNS = 5;
    /** More jobs than the turns need, so that no member runs dry. */
    static final int SPARE = 40_000;
    static final long DAY_MS = 86_400_000;
    static final String DELAY = "chronik.share.delay.ms", WITH = "with", WITHOUT = "without";
    static final Map<String, Object> CLIENT = Map.of("bootstrap.servers", Run.SERVERS);
    static final Admin ADMIN = Admin.create(CLIENT);
    static final KafkaProducer<byte[], byte[]> PRODUCER =
            new KafkaProducer<>(CLIENT, new ByteArraySerializer(), new ByteArraySerializer());

    public static void main(String[] args) throws Exception {
        Run.row(Map.<String, Run.Action>of("waiting", ShareJobs::waiting, "lateness", ShareJobs::lateness,
                "failover", ShareJobs::failover, "order", ShareJobs::order, "plain", ShareJobs::plain,
                "backoff", ShareJobs::backoff).get(args[0]));
    }

    static void waiting() throws Exception {
        int turn = 300_000 / SHRINK, due = (TURNS + 1) * turn + SPARE;
        schedule(10_000_000 / SHRINK);
        create(WITHOUT);
        for (String queue : List.of(WITH, WITHOUT)) {
            fill(queue, due, 0);
        }
        Workers without = new Workers(WITHOUT, 4, 500, Workers.NOTHING).join();
        double accounted = accountedMib(), resident = anonymousMib();
        long began = System.nanoTime();
        // The leader comes to the due jobs only when it has seen all that wait.
        Workers with = new Workers(WITH, 4, 500, Workers.NOTHING).join();
        Run.note("waiting-first", (System.nanoTime() - began) / 1e9);
        Run.note("waiting-resident", anonymousMib() - resident);
        compare("waiting", with, without, turn);
        Run.note("waiting-accounted", accountedMib() - accounted);
        Run.note("waiting-stored", storedBytes());

        with.finishUpTo(due);
        set(WITH, DELAY, 0);
        with.finishUpTo(due + 1);
        with.allowAll();
        Run.Sample from = Run.Sample.of(with.done);
        Thread.sleep(Run.LENGTH_MS);
        Run.note("waiting-all-due", Run.Sample.of(with.done).rateSince(from));
    }

    static void lateness() throws Exception {
        var timed = new Timed();
        int from = (int) Run.WARM_UP_MS, to = from + 3 * (int) Run.LENGTH_MS;
        timed.awaitAll(to);
        double[] late = IntStream.range(from, to).mapToDouble(timed::lateMs).sorted().toArray();
        Run.note("lateness-p50", late[late.length / 2]);
        Run.note("lateness-p99", late[late.length * 99 / 100]);
        Run.note("lateness-early", timed.early.get());
    }

    /** Only jobs that are sent, or become due, after the kill count: the old leader can not have lent them. */
    static void failover() throws Exception {
        var timed = new Timed();
        Run.start(() -> {
            while (true) {
                send(WITH, System.currentTimeMillis() - timed.delayMs, null);
                Thread.sleep(10);
            }
        });
        timed.awaitAll((int) Run.WARM_UP_MS);
        var topic = ADMIN.describeTopics(List.of(WITH)).allTopicNames().get().get(WITH);
        int leader = topic.partitions().get(0).leader().id();
        long killedMs = System.currentTimeMillis();
        ProcessHandle.of(Long.parseLong(Run.PIDS.get(leader - 1))).orElseThrow().destroyForcibly();
        timed.deadMs = System.currentTimeMillis() + 20;
        Run.await("new and timed jobs", () -> timed.newAgainMs.get() > 0 && timed.timedAgainMs.get() > 0);
        timed.awaitAll((int) Math.min(timed.count, System.currentTimeMillis() - timed.firstDueMs));
        Run.note("killed", leader);
        Run.note("failover-new", (timed.newAgainMs.get() - killedMs) / 1e3);
        Run.note("failover-timed", (timed.timedAgainMs.get() - killedMs) / 1e3);
        Run.note("failover-early", timed.early.get());
    }

    static void order() throws Exception {
        int keys = 1_000, turn = 4_000 / SHRINK;
        create(WITH);
        create(WITHOUT);
        set(WITH, "chronik.share.order", "key");
        for (String queue : List.of(WITH, WITHOUT)) {
            fill(queue, (TURNS + 1) * turn + SPARE, keys);
        }
        // By key: the offset behind its last finished job, or more than any while one runs.
        var next = new AtomicLongArray(keys);
        var disorder = new AtomicLong();
        Workers with = new Workers(WITH, 32, 1, job -> {
            int key = Integer.parseInt(new String(job.key()));
            disorder.addAndGet(next.getAndSet(key, Long.MAX_VALUE) > job.offset() ? 1 : 0);
            Thread.sleep(10);
            next.set(key, job.offset() + 1);
            return true;
        });
        Workers without = new Workers(WITHOUT, 32, 1, job -> {
            Thread.sleep(10);
            return true;
        });
        compare("order", with.join(), without.join(), turn);
        Run.note("order-broken", disorder.get());
    }

    static void plain() throws Exception {
        for (String queue : List.of("bulk", "single")) {
            create(queue);
            boolean isBulk = queue.equals("bulk");
            var workers = new Workers(queue, isBulk ? 4 : 8, isBulk ? 500 : 1, Workers.NOTHING).allowAll();
            Run.flow(queue, () -> send(queue, null, null), workers.done, workers::join);
            workers.stop();
        }
    }

    /** Every other job is released, so that no two ranges merge. */
    static void backoff() throws Exception {
        int first = 2 * 15_000 / SHRINK, turn = 6_000 / SHRINK;
        create(WITH);
        create(WITHOUT);
        set(WITH, "chronik.share.redelivery.backoff.max.ms", DAY_MS);
        set(WITH, "chronik.share.redelivery.backoff.ms", DAY_MS);
        fill(WITH, first, 0);
        var releasing = new Workers(WITH, 1, 500, job -> job.offset() % 2 == 1);
        releasing.finishUpTo(first);
        releasing.stop();
        for (String queue : List.of(WITH, WITHOUT)) {
            fill(queue, (TURNS + 1) * turn + SPARE, 0);
        }
        Workers.Job once = job -> {
            if (job.topic().equals(WITH) && job.offset() < first) {
                throw new IllegalStateException("offset " + job.offset() + " is not in its back-off");
            }
            return true;
        };
        var with = new Workers(WITH, 8, 1, once);
        var without = new Workers(WITHOUT, 8, 1, once);
        compare("backoff", with.join(), without.join(), turn);
    }

    /** A million jobs wait, and from a second after the start on, one is due in each millisecond. */
    static class Timed {
        final int count = 1_000_000 / SHRINK;
        final long firstMs = schedule(count), firstDueMs;
        /** When each job first came, by its place in time, in microseconds since 1970. */
        final AtomicLongArray cameUs = new AtomicLongArray(count);
        final AtomicLong early = new AtomicLong(), newAgainMs = new AtomicLong(), timedAgainMs = new AtomicLong();
        private final AtomicLong highest = new AtomicLong();
        /** When the leader is surely dead. */
        volatile long deadMs = Long.MAX_VALUE;
        volatile long delayMs = DAY_MS;

        Timed() throws Exception {
            fill(WITH, SPARE, 0);
            var workers = new Workers(WITH, 4, 500, job -> came(job.offset(), job.timestamp()));
            workers.join().allowAll();
            // Not by confirmations: if the leader moves, a commit can fail although it is stored.
            Run.await("the last job that is due at once", () -> highest.get() == count + SPARE - 1);
            firstDueMs = System.currentTimeMillis() + 1_000;
            delayMs = firstDueMs - firstMs;
            set(WITH, DELAY, delayMs);
        }

        private boolean came(long offset, long timestampMs) {
            Instant now = Instant.now();
            boolean hasWaited = offset < count;
            highest.accumulateAndGet(offset, Math::max);
            long nowMs = now.toEpochMilli(), dueMs = timestampMs + delayMs;
            early.addAndGet(nowMs < dueMs ? 1 : 0);
            if (hasWaited) {
                cameUs.compareAndSet((int) (timestampMs - firstMs), 0, nowMs * 1_000 + now.getNano() / 1_000 % 1_000);
            }
            if (dueMs > deadMs) {
                (hasWaited ? timedAgainMs : newAgainMs).compareAndSet(0, nowMs);
            }
            return true;
        }

        /** Waits for the first so many jobs, so a lost one fails the row. */
        void awaitAll(int jobs) throws Exception {
            Thread.sleep(Math.max(0, firstDueMs + jobs - System.currentTimeMillis()));
            Run.await("the first " + jobs + " timed jobs", () -> IntStream.range(0, jobs).allMatch(it -> cameUs.get(it) > 0));
        }

        double lateMs(int place) {
            return (cameUs.get(place) - (firstDueMs + place) * 1_000) / 1e3;
        }
    }

    /** The two take turns, so that both have the same JVM and the same machine. */
    static void compare(String word, Workers with, Workers without, int jobs) throws Exception {
        for (int turn = 0; turn <= TURNS; turn++) {
            for (Workers workers : turn % 2 == 0 ? List.of(with, without) : List.of(without, with)) {
                Run.Sample from = Run.Sample.of(workers.done);
                workers.finishUpTo(from.jobs() + jobs);
                Run.Sample to = Run.Sample.of(workers.done);
                if (turn > 0) {
                    String column = workers == with ? "" : WITHOUT + ":";
                    Run.note(column + word + "-rate", to.rateSince(from));
                    Run.note(column + word + "-cpu", to.cpuMicrosSince(from));
                }
            }
        }
    }

    /**
     * Fills a new queue with jobs of consecutive milliseconds in random order, and returns the first timestamp. All are past, and
     * wait for a delay of a day. So a shorter delay starts them, however long the fill has taken.
     */
    static long schedule(int count) throws Exception {
        create(WITH);
        set(WITH, DELAY, DAY_MS);
        long firstMs = System.currentTimeMillis() - count;
        int[] left = IntStream.range(0, count).toArray();
        var random = new Random(1);
        for (int size = count; size > 0; size--) {
            int drawn = random.nextInt(size);
            send(WITH, firstMs + left[drawn], null);
            left[drawn] = left[size - 1];
        }
        PRODUCER.flush();
        return firstMs;
    }

    /** Jobs that are due at any delay that is used here, with random ones of so many keys, or with none. */
    static void fill(String queue, int count, int keys) {
        var random = new Random(1);
        Long timestampMs = System.currentTimeMillis() - 2 * DAY_MS;
        for (int sent = 0; sent < count; sent++) {
            send(queue, timestampMs, keys == 0 ? null : Integer.toString(random.nextInt(keys)).getBytes());
        }
        PRODUCER.flush();
    }

    static void send(String queue, Long timestampMs, byte[] key) {
        PRODUCER.send(new ProducerRecord<>(queue, 0, timestampMs, key, Run.JOB), (written, failure) -> {
            if (failure != null) {
                Run.fail(failure);
            }
        });
    }

    static void create(String queue) throws Exception {
        set(queue, "share.auto.offset.reset", "earliest");
        ADMIN.createTopics(List.of(new NewTopic(queue, 1, (short) Run.PIDS.size()))).all().get();
        PRODUCER.partitionsFor(queue);
    }

    static void set(String group, String key, Object value) throws Exception {
        var change = new AlterConfigOp(new ConfigEntry(key, value.toString()), AlterConfigOp.OpType.SET);
        ADMIN.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, group), List.of(change))).all().get();
    }

    /** The kind of state that has the share-partitions. */
    static double accountedMib() throws Exception {
        try (var page = URI.create("http://" + System.getProperty("metrics") + "/metrics").toURL().openStream()) {
            return numberBehind("chronik_state_bytes{kind=\"offsets\"}", new String(page.readAllBytes())) / (1 << 20);
        }
    }

    static double anonymousMib() throws Exception {
        return numberBehind("RssAnon:", Files.readString(Path.of("/proc", Run.PIDS.get(0), "status"))) / 1_024;
    }

    static double numberBehind(String name, String text) {
        return Double.parseDouble(text.lines().filter(it -> it.startsWith(name)).findFirst().orElseThrow().split("\\s+")[1]);
    }

    /** The largest snapshot and the largest update of the group with the delay. Compaction keeps one of each. */
    static int storedBytes() {
        try (var reader = new KafkaConsumer<>(CLIENT, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            var infos = reader.partitionsFor("__share_group_state").stream();
            var partitions = infos.map(it -> new TopicPartition(it.topic(), it.partition())).toList();
            reader.assign(partitions);
            reader.seekToBeginning(partitions);
            var ends = reader.endOffsets(partitions);
            Map<String, Integer> largest = new HashMap<>();
            while (partitions.stream().anyMatch(it -> reader.position(it) < ends.get(it))) {
                for (var one : reader.poll(Duration.ofMillis(100))) {
                    int bytes = one.serializedKeySize() + one.serializedValueSize();
                    largest.merge(new String(one.key(), StandardCharsets.ISO_8859_1), bytes, Math::max);
                }
            }
            largest.keySet().removeIf(key -> key.contains(WITHOUT));
            return largest.values().stream().reduce(Integer::sum).orElseThrow();
        }
    }
}
