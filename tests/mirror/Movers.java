import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Clients that know one address, and are never restarted. An idempotent producer writes numbers, and a group of each protocol
 * reads them. Transactional producers follow the lines of the input. Arguments: bootstrap, topic of numbers, topic of transactions.
 */
public class Movers {
    static String bootstrap;
    static volatile boolean isWriting = true, isReading = true;
    static final AtomicInteger sent = new AtomicInteger(), acknowledged = new AtomicInteger();
    static final Map<String, Set<String>> seen = new ConcurrentHashMap<>();
    static final Map<String, KafkaProducer<String, String>> producers = new HashMap<>();

    public static void main(String[] args) {
        bootstrap = args[0];
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> end(error));
        new Thread(() -> write(args[1])).start();
        for (var protocol : List.of("classic", "consumer")) {
            seen.put(protocol, ConcurrentHashMap.newKeySet());
            new Thread(() -> read(args[1], protocol)).start();
        }
        for (var input = new Scanner(System.in); input.hasNextLine(); ) {
            try {
                System.out.println(obey(args[2], input.nextLine().split(" ")));
            } catch (KafkaException error) {
                error.printStackTrace();
                System.out.println(error.getClass().getSimpleName());
            }
        }
    }

    static String obey(String topic, String[] words) {
        var producer = producers.get(words.length > 1 ? words[1] : "");
        switch (words[0]) {
            case "counts" -> {
                return sent + " " + acknowledged + " " + seen.get("classic").size() + " " + seen.get("consumer").size();
            }
            case "stop" -> isWriting = false;
            case "leave" -> isReading = false;
            case "init" -> {
                producers.put(words[1], producer(Map.of("transactional.id", words[2], "transaction.timeout.ms", 5_000)));
                producers.get(words[1]).initTransactions();
            }
            case "write" -> {
                producer.beginTransaction();
                producer.send(new ProducerRecord<>(topic, 0, null, words[2]));
                producer.flush();
            }
            case "more" -> {
                producer.send(new ProducerRecord<>(topic, 0, null, words[2]));
                producer.flush();
            }
            case "commit" -> producer.commitTransaction();
            case "abort" -> producer.abortTransaction();
            default -> throw new IllegalArgumentException(words[0]);
        }
        return "ok";
    }

    static void write(String topic) {
        var producer = producer(Map.of());
        while (isWriting) {
            var number = String.valueOf(sent.getAndIncrement());
            producer.send(new ProducerRecord<>(topic, number, number), (where, error) -> {
                if (error != null) {
                    end(error);
                }
                acknowledged.incrementAndGet();
            });
            java.util.concurrent.locks.LockSupport.parkNanos(20_000_000);
        }
    }

    static void read(String topic, String protocol) {
        // A group that lost its offsets in the move would skip records.
        var config = config(Map.of("group.id", "java-" + protocol, "group.protocol", protocol, "auto.offset.reset", "none"));
        config.put("auto.commit.interval.ms", 500);
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        while (isReading) {
            consumer.poll(Duration.ofSeconds(1)).forEach(record -> seen.get(protocol).add(record.value()));
        }
        consumer.close();
    }

    static KafkaProducer<String, String> producer(Map<String, Object> own) {
        return new KafkaProducer<>(config(own), new StringSerializer(), new StringSerializer());
    }

    static Map<String, Object> config(Map<String, Object> own) {
        var config = new HashMap<String, Object>(own);
        config.put("bootstrap.servers", bootstrap);
        return config;
    }

    static void end(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
