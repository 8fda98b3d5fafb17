import java.io.FileReader;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The load of Kafka's Java client; load.py has the arguments and the lines. CLIENT_PROPERTIES may name a file. */
public class JavaClient {
    public static void main(String[] args) throws Exception {
        String name = args[0], topic = args[2];
        int partitions = Integer.parseInt(args[3]), rate = Integer.parseInt(args[4]), repeats = Integer.parseInt(args[5]);
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> System.out.println("failed " + error));
        var config = new Properties();
        if (System.getenv("CLIENT_PROPERTIES") != null) {
            config.load(new FileReader(System.getenv("CLIENT_PROPERTIES")));
        }
        config.put("bootstrap.servers", args[1]);
        config.put("request.timeout.ms", "5000");
        config.put("socket.connection.setup.timeout.ms", "3000");
        config.put("delivery.timeout.ms", "600000");
        config.put("max.block.ms", "600000");
        config.put("group.id", name);
        config.put("auto.offset.reset", "earliest");
        new Thread(() -> consume(config, topic)).start();

        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        long began = System.nanoTime();
        int sent = 0;
        while (System.in.available() == 0) {
            for (; sent < (System.nanoTime() - began) / 1e9 * rate; sent++) {
                String key = name + "-" + sent;
                producer.send(
                    new ProducerRecord<>(topic, sent % partitions, key, key.repeat(repeats)),
                    (place, error) -> System.out.println(error == null
                        ? "acked " + key + " " + place.partition() + " " + place.offset()
                        : "failed " + key + " " + error));
            }
            Thread.sleep(50);
        }
        producer.close();
        System.out.println("sent " + sent);
    }

    static void consume(Properties config, String topic) {
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        while (true) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                System.out.println("read " + record.key() + " " + record.partition() + " " + record.offset());
            }
        }
    }
}
