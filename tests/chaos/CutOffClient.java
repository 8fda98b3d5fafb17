import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Kafka's Java clients with their default settings; cut_off_client.py has the arguments and the lines. */
public class CutOffClient {
    public static void main(String[] args) {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> System.out.println("failed " + error));
        new Thread(() -> produce(args[0], args[1], "1")).start();
        new Thread(() -> produce(args[0], args[1], "all")).start();
        new Thread(() -> consume(args[0], args[1], null)).start();
        new Thread(() -> consume(args[0], args[1], args[2])).start();
    }

    static void produce(String bootstrap, String topic, String acks) {
        var config = new Properties();
        config.put("bootstrap.servers", bootstrap);
        config.put("acks", acks);
        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        for (int number = 0; ; number++) {
            String value = "java-" + acks + "-" + number;
            producer.send(
                new ProducerRecord<>(topic, value),
                (place, error) -> System.out.println(error == null ? "acks=" + acks + " " + value : "failed " + error));
            LockSupport.parkNanos(20_000_000);
        }
    }

    static void consume(String bootstrap, String topic, String group) {
        var config = new Properties();
        config.put("bootstrap.servers", bootstrap);
        if (group != null) {
            config.put("group.id", group);
            config.put("enable.auto.commit", "false");
        }
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        if (group == null) {
            consumer.assign(List.of(new TopicPartition(topic, 0)));
        } else {
            consumer.subscribe(List.of(topic));
        }
        while (true) {
            if (!consumer.poll(Duration.ofMillis(50)).isEmpty()) {
                if (group != null) {
                    consumer.commitSync();
                }
                System.out.println(group == null ? "consumer -" : "group -");
            }
        }
    }
}
