import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.reflect.Field;
import java.time.Duration;
import java.util.Arrays;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.ProducerIdAndEpoch;

/**
 * Uses the producer as Flink's sink does. One producer writes a transaction and leaves it open. Its id and epoch go
 * into a checkpoint, and another producer commits with them. The client has no call for that, so fields are set.
 *
 * <p>Arguments: bootstrap, topic, partitions. Each line of the input is a command, and gets a line of output.
 *
 * <pre>
 * write ID FIRST END         the numbers as records; answers with the producer id and the epoch
 * commit ID PRODUCER EPOCH   answers with "done", or with the name of the error
 * abort ID                   answers with "done"
 * </pre>
 */
public class TwoPhaseSink {
    public static void main(String[] args) throws Exception {
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null; ) {
            String[] words = line.split(" ");
            Map<String, Object> config = Map.of("bootstrap.servers", args[0], "transactional.id", words[1],
                    "transaction.timeout.ms", 900_000, "reconnect.backoff.max.ms", 200);
            var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
            String answer = switch (words[0]) {
                case "write" -> write(producer, args[1], Integer.parseInt(args[2]), words);
                case "commit" -> commit(producer, Long.parseLong(words[2]), Short.parseShort(words[3]));
                case "abort" -> abort(producer);
                default -> throw new IllegalArgumentException(line);
            };
            // With time to close, it would abort its transaction.
            producer.close(Duration.ZERO);
            System.out.println(answer);
        }
    }

    static String write(KafkaProducer<String, String> producer, String topic, int partitions, String[] words)
            throws Exception {
        producer.initTransactions();
        producer.beginTransaction();
        for (int number = Integer.parseInt(words[2]); number < Integer.parseInt(words[3]); number++) {
            producer.send(new ProducerRecord<>(topic, number % partitions, null, "" + number)).get();
        }
        Object manager = field(producer, "transactionManager").get(producer);
        var own = (ProducerIdAndEpoch) field(manager, "producerIdAndEpoch").get(manager);
        return own.producerId + " " + own.epoch;
    }

    static String commit(KafkaProducer<String, String> producer, long id, short epoch) throws Exception {
        Object manager = field(producer, "transactionManager").get(producer);
        synchronized (manager) {
            Field state = field(manager, "currentState");
            state.set(manager, Arrays.stream(state.getType().getEnumConstants())
                    .filter(one -> one.toString().equals("IN_TRANSACTION")).findFirst().orElseThrow());
            field(manager, "producerIdAndEpoch").set(manager, new ProducerIdAndEpoch(id, epoch));
            field(manager, "transactionStarted").set(manager, true);
        }
        try {
            producer.commitTransaction();
            return "done";
        } catch (KafkaException refused) {
            refused.printStackTrace();
            return refused.getClass().getSimpleName();
        }
    }

    static String abort(KafkaProducer<String, String> producer) {
        producer.initTransactions();
        return "done";
    }

    static Field field(Object owner, String name) throws NoSuchFieldException {
        Field field = owner.getClass().getDeclaredField(name);
        field.setAccessible(true);
        return field;
    }
}
