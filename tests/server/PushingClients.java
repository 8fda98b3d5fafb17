import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** BOOTSTRAP TOPIC: writes ten records, prints the instance ids of a producer and a consumer, and polls until a line comes. */
public class PushingClients {
    public static void main(String[] arguments) throws Exception {
        String bootstrap = arguments[0], topic = arguments[1];
        Map<String, Object> writing = Map.of("bootstrap.servers", bootstrap, "client.id", "java-writer");
        Map<String, Object> reading = Map.of("bootstrap.servers", bootstrap, "client.id", "java-reader", "group.id", topic);
        try (var producer = new KafkaProducer<>(writing, new StringSerializer(), new StringSerializer());
                var consumer = new KafkaConsumer<>(reading, new StringDeserializer(), new StringDeserializer())) {
            for (int number = 0; number < 10; number++) {
                producer.send(new ProducerRecord<>(topic, "value")).get();
            }
            consumer.subscribe(List.of(topic));
            while (consumer.assignment().isEmpty()) {
                consumer.poll(Duration.ofMillis(100));
            }
            Duration patience = Duration.ofSeconds(60);
            System.out.println(producer.clientInstanceId(patience) + " " + consumer.clientInstanceId(patience));
            while (System.in.available() == 0) {
                consumer.poll(Duration.ofMillis(100));
            }
        }
    }
}
