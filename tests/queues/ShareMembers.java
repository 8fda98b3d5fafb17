import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Members of share groups. Each line of the input is a command, and gets a line of output. A command that fails
 * answers with "!" and the name of its exception.
 *
 * <pre>
 * open NAME TOPIC KEY=VALUE...       subscribes
 * poll NAME MILLISECONDS             answers with PARTITION:OFFSET:DELIVERY_COUNT:VALUE for each record
 * ack NAME TYPE PARTITION:OFFSET...
 * commit NAME                        answers with the exceptions of the partitions that have failed
 * lock NAME                          answers with the milliseconds of a lock
 * close NAME
 * </pre>
 */
public class ShareMembers {
    /** A consumer, and the records that it has polled, by partition and offset. */
    record Member(KafkaShareConsumer<byte[], byte[]> consumer, Map<String, ConsumerRecord<byte[], byte[]>> polled) {}

    static final Map<String, Member> MEMBERS = new HashMap<>();

    public static void main(String[] args) throws Exception {
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null; ) {
            try {
                System.out.println(obey(List.of(line.split(" "))));
            } catch (KafkaException | IllegalStateException failure) {
                failure.printStackTrace();
                System.out.println("!" + failure.getClass().getSimpleName());
            }
        }
    }

    static String obey(List<String> words) {
        Member member = MEMBERS.get(words.get(1));
        switch (words.get(0)) {
            case "open" -> MEMBERS.put(words.get(1), open(words.get(2), words.subList(3, words.size())));
            case "ack" -> acknowledge(member, AcknowledgeType.valueOf(words.get(2)), words.subList(3, words.size()));
            case "close" -> MEMBERS.remove(words.get(1)).consumer.close();
            case "poll" -> {
                return poll(member, Duration.ofMillis(Long.parseLong(words.get(2))));
            }
            case "commit" -> {
                return member.consumer.commitSync().values().stream().flatMap(Optional::stream)
                        .map(failure -> failure.getClass().getSimpleName()).collect(Collectors.joining(" "));
            }
            case "lock" -> {
                return member.consumer.acquisitionLockTimeoutMs().orElse(-1).toString();
            }
            default -> throw new IllegalArgumentException(words.get(0));
        }
        return "";
    }

    static Member open(String topic, List<String> settings) {
        Map<String, Object> config = new HashMap<>();
        settings.forEach(setting -> config.put(setting.split("=")[0], setting.split("=")[1]));
        var consumer = new KafkaShareConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.subscribe(List.of(topic));
        return new Member(consumer, new HashMap<>());
    }

    static String poll(Member member, Duration patience) {
        List<String> records = new ArrayList<>();
        for (var record : member.consumer.poll(patience)) {
            String value = new String(record.value(), StandardCharsets.US_ASCII);
            String place = record.partition() + ":" + record.offset();
            member.polled.put(place, record);
            records.add(place + ":" + record.deliveryCount().get() + ":" + value);
        }
        return String.join(" ", records);
    }

    static void acknowledge(Member member, AcknowledgeType type, List<String> records) {
        records.forEach(place -> member.consumer.acknowledge(member.polled.get(place), type));
    }
}
