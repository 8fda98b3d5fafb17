import module java.base;

import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;

/** A new consumer group with a thread for each member. It notes which records it has had. */
final class Group {
    private static final Duration POLL = Duration.ofMillis(100);

    private final String id = "race-" + UUID.randomUUID();
    private final Topic topic;
    private final IntConsumer onArrival;
    private final List<Thread> threads = new ArrayList<>();
    /** By member: the number of partitions in which it has a position. */
    private final AtomicIntegerArray assigned;
    private final BitSet arrived = new BitSet();
    private volatile boolean isSettled, isOver;

    /** `onArrival` gets the number of each record, once. */
    Group(Topic topic, int members, String offsetReset, IntConsumer onArrival) {
        this.topic = topic;
        this.onArrival = onArrival;
        assigned = new AtomicIntegerArray(members);
        for (int member = 0; member < members; member++) {
            var consumer = topic.consumer(Map.of("group.id", id, "auto.offset.reset", offsetReset));
            int own = member;
            threads.add(Thread.ofPlatform().unstarted(() -> read(consumer, own)));
        }
        // They join together, which saves rebalances.
        threads.forEach(Thread::start);
    }

    /** Waits until the members have shared the partitions. From then on the group gets whatever is sent. */
    void awaitPositions() throws InterruptedException {
        Day.await(() -> {
            var counts = IntStream.range(0, assigned.length()).map(assigned::get).summaryStatistics();
            return counts.getMin() > 0 && counts.getSum() == topic.partitions();
        }, () -> "the members of " + id + " have so many partitions: " + assigned);
        isSettled = true;
    }

    /** Waits until it has had each record with a lower number than this. */
    void awaitRecords(int end) throws InterruptedException {
        Day.await(() -> firstMissing() >= end, () -> id + " lacks record " + firstMissing() + " of " + end);
    }

    /** All at once, as each member waits for its last fetch. */
    static void closeAll(List<Group> groups) throws InterruptedException {
        groups.forEach(it -> it.isOver = true);
        for (Thread thread : groups.stream().flatMap(it -> it.threads.stream()).toList()) {
            thread.join();
        }
    }

    private void read(KafkaConsumer<byte[], byte[]> consumer, int member) {
        try (consumer) {
            consumer.subscribe(List.of(topic.name()));
            while (!isOver) {
                take(consumer.poll(POLL));
                if (!isSettled) {
                    consumer.assignment().forEach(consumer::position);
                    assigned.set(member, consumer.assignment().size());
                }
            }
        }
    }

    private synchronized void take(ConsumerRecords<byte[], byte[]> records) {
        for (var record : records) {
            int order = Orders.numberOf(record.key(), record.value());
            // A rebalance may repeat records.
            if (!arrived.get(order)) {
                onArrival.accept(order);
                arrived.set(order);
            }
        }
    }

    private synchronized int firstMissing() {
        return arrived.nextClearBit(0);
    }
}
