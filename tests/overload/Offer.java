import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.stream.Collectors;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Does with Java's defaults what offer.py does. While its buffer is full, it waits. */
public final class Offer {
    private static final long PAUSE_MS = 2;

    public static void main(String[] arguments) throws InterruptedException {
        var topic = arguments[1];
        var value = new byte[Integer.parseInt(arguments[2])];
        double rate = Double.parseDouble(arguments[3]);
        double seconds = Double.parseDouble(arguments[4]);
        var config = new Properties();
        config.put("bootstrap.servers", arguments[0]);
        var counts = new TreeMap<Integer, Long>();
        var offsets = new TreeMap<Integer, Long>();
        List<Double> latencies = new ArrayList<>();
        long sent = 0;
        long began;
        try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.partitionsFor(topic);
            began = System.nanoTime();
            while (since(began) < seconds) {
                if (sent >= since(began) * rate) {
                    Thread.sleep(PAUSE_MS);
                    continue;
                }
                long at = System.nanoTime();
                producer.send(new ProducerRecord<>(topic, value), (stored, error) -> {
                    if (error == null) {
                        counts.merge(stored.partition(), 1L, Long::sum);
                        offsets.merge(stored.partition(), stored.offset(), Long::sum);
                        latencies.add(since(at));
                    }
                });
                sent++;
            }
        }
        double took = since(began);
        Collections.sort(latencies);
        System.out.println("{\"sent\": " + sent + ", \"counts\": " + json(counts) + ", \"offsets\": " + json(offsets)
            + ", \"p99_s\": " + latencies.get(latencies.size() / 100 * 99) + ", \"took_s\": " + took + "}");
    }

    private static double since(long nanos) {
        return (System.nanoTime() - nanos) / 1e9;
    }

    private static String json(Map<Integer, Long> numbers) {
        var pairs = numbers.entrySet().stream().map(it -> "\"" + it.getKey() + "\": " + it.getValue());
        return pairs.collect(Collectors.joining(", ", "{", "}"));
    }
}
