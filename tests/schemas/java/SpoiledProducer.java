import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HexFormat;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Sends the values of a file, in hex, with an idempotent producer. Prints for each its number, and its offset or its error. */
public class SpoiledProducer {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", arguments[0],
                "enable.idempotence", true,
                "max.in.flight.requests.per.connection", 5,
                "batch.size", 200,
                "linger.ms", 0,
                "retry.backoff.ms", 1,
                "delivery.timeout.ms", 240_000);
        var values = Files.readAllLines(Path.of(arguments[3]));
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            for (int next = 0; next < values.size(); next++) {
                int number = next, partition = number % Integer.parseInt(arguments[2]);
                var record = new ProducerRecord<byte[], byte[]>(arguments[1], partition, null, HexFormat.of().parseHex(values.get(number)));
                producer.send(record, (stored, error) -> System.out.println(number + " " + (error == null ? stored.offset() : error)));
            }
        }
    }
}
