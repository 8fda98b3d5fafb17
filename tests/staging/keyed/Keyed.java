import java.io.PrintWriter;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The program of test_clients.py with Kafka's Java client. */
public class Keyed {
    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((_, error) -> fail(error));
        String topic = args[1];
        String rack = args[2];
        int rate = Integer.parseInt(args[4]);
        var config = new HashMap<String, Object>(
                Map.of("bootstrap.servers", args[0], "client.id", "keyed,az=" + rack, "metadata.max.age.ms", "3000"));
        // With five batches of 16 KiB in flight, it could not keep its rate.
        config.put("batch.size", "200000");
        var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
        config.put("auto.offset.reset", "earliest");
        var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        var out = new PrintWriter(args[5]);
        var sent = new AtomicInteger();
        var acked = new AtomicInteger();
        var read = new AtomicInteger();
        var stops = new AtomicBoolean();

        Thread.ofPlatform().daemon().start(() -> {
            var partitions = Arrays.stream(args[3].split(","))
                    .map(it -> new TopicPartition(topic, Integer.parseInt(it)))
                    .toList();
            consumer.assign(partitions);
            partitions.forEach(it -> consumer.seek(it, 1_000_000_000));
            while (true) {
                for (var it : consumer.poll(Duration.ofSeconds(1))) {
                    var name = new String(it.value(), 0, 12, StandardCharsets.US_ASCII);
                    out.println(it.partition() + " " + it.offset() + " " + name);
                    read.incrementAndGet();
                }
            }
        });
        var sending = Thread.ofPlatform().daemon().start(() -> {
            var random = new Random();
            while (!stops.get()) {
                for (int i = 0; i < rate / 20; i++) {
                    int number = sent.getAndIncrement();
                    var value = new byte[2_000];
                    random.nextBytes(value);
                    System.arraycopy("%s %010d".formatted(rack, number).getBytes(), 0, value, 0, 12);
                    var key = String.valueOf(number % 64).getBytes();
                    producer.send(new ProducerRecord<>(topic, key, value), (_, error) -> {
                        if (error != null) {
                            fail(error);
                        }
                        acked.incrementAndGet();
                    });
                }
                java.util.concurrent.locks.LockSupport.parkNanos(50_000_000);
            }
        });
        for (String line; (line = IO.readln()) != null; ) {
            if (line.equals("stop")) {
                stops.set(true);
                sending.join();
                producer.flush();
            }
            String counts = sent + " " + acked + " " + read;
            out.flush();
            IO.println(counts);
        }
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
