import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Members of the share group that is named as its topic. Each has a thread, and calls commitSync after each poll. */
class Workers {
    static final Job NOTHING = job -> true;
    /** What Kafka does for a fetch of one record grows with fetch.max.bytes. */
    private static final int SINGLE_FETCH_BYTES = 128 << 10, DEFAULT_FETCH_BYTES = 50 << 20;

    /** Jobs whose acknowledgements are confirmed. */
    final AtomicLong done = new AtomicLong();
    private final AtomicLong joined = new AtomicLong();
    private final List<Thread> threads = new ArrayList<>();
    /** With so many done, a member that has had its first jobs rests. */
    private long quota;
    private volatile boolean isOver;

    interface Job {
        /** Returns true to accept it, and false to release it. */
        boolean run(ConsumerRecord<byte[], byte[]> job) throws Exception;
    }

    Workers(String name, int members, int pollRecords, Job job) {
        Map<String, Object> config = Map.of("bootstrap.servers", Run.SERVERS, "group.id", name,
                "share.acknowledgement.mode", job == NOTHING ? "implicit" : "explicit",
                "max.poll.records", pollRecords,
                "share.acquire.mode", pollRecords == 1 ? "record_limit" : "batch_optimized",
                "fetch.max.bytes", pollRecords == 1 ? SINGLE_FETCH_BYTES : DEFAULT_FETCH_BYTES);
        for (int member = 0; member < members; member++) {
            var consumer = new KafkaShareConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
            threads.add(Run.start(() -> work(consumer, name, job)));
        }
    }

    /** Waits until each member has had a job. */
    Workers join() throws Exception {
        Run.await("a job for each member", () -> joined.get() == threads.size());
        return this;
    }

    Workers allowAll() {
        allow(Long.MAX_VALUE);
        return this;
    }

    /** Lets them work until so many jobs are done since their start, and waits for that. */
    void finishUpTo(long jobs) throws Exception {
        allow(jobs);
        Run.await(jobs + " jobs", () -> done.get() >= jobs);
    }

    void stop() throws InterruptedException {
        isOver = true;
        allowAll();
        for (Thread thread : threads) {
            thread.join();
        }
    }

    private void work(KafkaShareConsumer<byte[], byte[]> consumer, String topic, Job job) throws Exception {
        try (consumer) {
            consumer.subscribe(List.of(topic));
            while (!isOver && !turn(consumer, job)) {
                // It has no partition yet, or nothing is due.
            }
            joined.incrementAndGet();
            for (rest(); !isOver; rest()) {
                turn(consumer, job);
            }
        }
    }

    private synchronized void allow(long jobs) {
        quota = jobs;
        notifyAll();
    }

    private synchronized void rest() throws InterruptedException {
        while (done.get() >= quota) {
            wait();
        }
    }

    private boolean turn(KafkaShareConsumer<byte[], byte[]> consumer, Job job) throws Exception {
        var taken = consumer.poll(Duration.ofMillis(100));
        if (taken.isEmpty()) {
            return false;
        }
        if (job != NOTHING) {
            for (var one : taken) {
                consumer.acknowledge(one, job.run(one) ? AcknowledgeType.ACCEPT : AcknowledgeType.RELEASE);
            }
        }
        if (consumer.commitSync().values().stream().allMatch(Optional::isEmpty)) {
            done.addAndGet(taken.count());
        }
        return true;
    }
}
