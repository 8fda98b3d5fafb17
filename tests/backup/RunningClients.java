import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** A member of the consumer protocol and a transactional producer. Answers "read VALUE" and "write VALUE" with a line. */
public class RunningClients {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> member = Map.of(
                "bootstrap.servers", arguments[0],
                "group.id", "billing",
                "group.protocol", "consumer",
                "enable.auto.commit", false,
                "auto.offset.reset", "earliest");
        var consumer = new KafkaConsumer<>(member, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("orders"));
        Map<String, Object> writer = Map.of(
                "bootstrap.servers", arguments[0],
                "transactional.id", "writer",
                "request.timeout.ms", 10_000,
                "delivery.timeout.ms", 30_000);
        var producer = new KafkaProducer<>(writer, new StringSerializer(), new StringSerializer());
        producer.initTransactions();

        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            try {
                if (words[0].equals("write")) {
                    producer.beginTransaction();
                    producer.send(new ProducerRecord<>("written", words[1])).get();
                    producer.commitTransaction();
                } else {
                    readUntil(consumer, words[1]);
                }
                System.out.println("done");
            } catch (Exception error) {
                System.out.println(error);
            }
        }
    }

    private static void readUntil(KafkaConsumer<String, String> consumer, String value) {
        while (true) {
            for (var record : consumer.poll(Duration.ofMillis(100))) {
                if (record.value().equals(value)) {
                    return;
                }
            }
        }
    }
}
