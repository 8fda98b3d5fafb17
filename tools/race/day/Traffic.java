import module java.base;

import org.HdrHistogram.Histogram;
import org.HdrHistogram.SynchronizedHistogram;
import org.apache.kafka.clients.producer.KafkaProducer;

/** Producers at a fixed rate, and groups that read what they send. */
final class Traffic {
    private final Topic topic;
    private final int rate;
    private final List<KafkaProducer<byte[], byte[]>> producers;
    private final List<Group> groups;
    private int sent;
    private volatile Schedule schedule;

    /** `rate` is in records per second, of all producers together. `members` is of each group. */
    public record Shape(int rate, int producers, int groups, int members) {}

    /** When records are due, and how long after that they have reached a group. */
    private record Schedule(int first, int rate, long beganNanos, Histogram micros) {
        /** In whole milliseconds, so that the sender wakes no more often. */
        long dueNanos(int order) {
            return beganNanos + (order - first) * 1_000L / rate * 1_000_000;
        }

        void arrive(int order) {
            micros.recordValue((System.nanoTime() - dueNanos(order)) / 1_000);
        }
    }

    Traffic(Topic topic, Shape shape) throws InterruptedException {
        this.topic = topic;
        rate = shape.rate();
        groups = Stream.generate(() -> new Group(topic, shape.members(), "latest", it -> schedule.arrive(it))).limit(shape.groups()).toList();
        producers = Stream.generate(topic::producer).limit(shape.producers()).toList();
        producers.forEach(it -> it.partitionsFor(topic.name()));
        for (Group group : groups) {
            group.awaitPositions();
        }
    }

    /** Sends for so long, and waits until each group has each record. A producer that is held up does not put off later records. */
    Day.Answer send(int ms) throws InterruptedException {
        int records = Math.toIntExact((long) rate * ms / 1_000);
        var own = schedule = new Schedule(sent, rate, System.nanoTime(), new SynchronizedHistogram(3));
        for (int end = sent + records; sent < end; sent++) {
            for (long early; (early = own.dueNanos(sent) - System.nanoTime()) > 0; ) {
                LockSupport.parkNanos(early);
            }
            topic.send(producers.get(sent % producers.size()), sent, null, null);
        }
        for (Group group : groups) {
            group.awaitRecords(sent);
        }
        return new Day.Answer(records, Map.of(
                "records_per_s", records * 1e9 / (System.nanoTime() - own.beganNanos()),
                "arrival_p50_ms", own.micros().getValueAtPercentile(50) / 1e3,
                "arrival_p99_ms", own.micros().getValueAtPercentile(99) / 1e3));
    }

    void close() throws InterruptedException {
        producers.forEach(KafkaProducer::close);
        Group.closeAll(groups);
    }
}
