import module java.base;

import org.HdrHistogram.Histogram;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** A topic, and the properties with which clients reach it. Beyond these, clients have their defaults. */
public record Topic(String name, int partitions, Map<String, String> properties) {
    /** The timestamp of the first record of a fill. Each further one is a millisecond later. */
    private static final long FILLED_FROM_MS = System.currentTimeMillis() - Duration.ofHours(1).toMillis();
    private static final int MOST_STAGGERED_RECORDS = 512;

    KafkaProducer<byte[], byte[]> producer() {
        return new KafkaProducer<>(new HashMap<>(properties), new ByteArraySerializer(), new ByteArraySerializer());
    }

    KafkaConsumer<byte[], byte[]> consumer(Map<String, String> more) {
        Map<String, Object> all = new HashMap<>(properties);
        all.putAll(more);
        return new KafkaConsumer<>(all, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    /** Without a partition the key chooses it, and without a timestamp it is now. */
    void send(KafkaProducer<byte[], byte[]> producer, int order, Integer partition, Long timestampMs) {
        producer.send(new ProducerRecord<>(name, partition, timestampMs, Orders.key(order), Orders.value(order)), (_, failure) -> {
            if (failure != null) {
                Day.fail(failure);
            }
        });
    }

    /**
     * Gives each partition another length. A server may keep a partition's records in memory until it has enough for a large write.
     * Partitions of equal length would all be short of that during a short load, and those writes would go uncounted.
     */
    void stagger() {
        try (var producer = producer()) {
            for (int partition = 0, order = 0; partition < partitions; partition++) {
                for (int left = (partition + 1) * MOST_STAGGERED_RECORDS / partitions; left > 0; left--) {
                    send(producer, order++, partition, null);
                }
            }
        }
    }

    /** Of an empty topic. The partitions take turns. */
    void fill(int records) {
        try (var producer = producer()) {
            for (int order = 0; order < records; order++) {
                send(producer, order, order % partitions, FILLED_FROM_MS + order);
            }
        }
    }

    /** A new group reads a fill from its beginning. The time counts from its first record. */
    Day.Answer replay(int records) throws InterruptedException {
        var began = new AtomicReference<Long>();
        var group = new Group(this, 1, "earliest", _ -> {
            if (began.get() == null) {
                began.set(System.nanoTime());
            }
        });
        group.awaitRecords(records);
        double rate = records * 1e9 / (System.nanoTime() - began.get());
        Group.closeAll(List.of(group));
        return new Day.Answer(records, Map.of("records_per_s", rate));
    }

    /** Asks all partitions of a fill for the offset of a random time, again and again, and checks the answers. */
    Day.Answer search(int records, int ms) {
        var all = IntStream.range(0, partitions).mapToObj(it -> new TopicPartition(name, it)).toList();
        var micros = new Histogram(3);
        var random = new SplittableRandom(1);
        try (var consumer = consumer(Map.of())) {
            consumer.endOffsets(all);
            for (long end = System.currentTimeMillis() + ms; System.currentTimeMillis() < end; ) {
                int order = random.nextInt(records - partitions);
                long began = System.nanoTime();
                var found = consumer.offsetsForTimes(all.stream().collect(Collectors.toMap(it -> it, _ -> FILLED_FROM_MS + order)));
                micros.recordValue((System.nanoTime() - began) / 1_000);
                for (var partition : all) {
                    int expected = Math.ceilDiv(order - partition.partition(), partitions);
                    if (found.get(partition) == null || found.get(partition).offset() != expected) {
                        throw new IllegalStateException(partition + " answers " + found.get(partition) + " in place of offset " + expected);
                    }
                }
            }
        }
        var figures = Map.of("p50_ms", micros.getValueAtPercentile(50) / 1e3, "p99_ms", micros.getValueAtPercentile(99) / 1e3);
        return new Day.Answer(Math.toIntExact(micros.getTotalCount()), figures);
    }
}
