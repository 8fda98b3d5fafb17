import java.util.List;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;

/** Counts words, and writes each new count as "word count". Arguments: bootstrap, input, output, folder of state, KEY=VALUE... */
public class CountWords {
    public static void main(String[] args) {
        var config = new Properties();
        config.put("bootstrap.servers", args[0]);
        config.put("state.dir", args[3]);
        config.put("application.id", "words");
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        // Without a cache every count is in the output, so a gap or a repetition shows.
        config.put("statestore.cache.max.bytes", 0);
        config.put("reconnect.backoff.max.ms", 200);
        for (var setting : List.of(args).subList(4, args.length)) {
            config.put(setting.split("=")[0], setting.split("=")[1]);
        }
        // In a streams group the brokers decide these.
        if (!config.containsKey("group.protocol")) {
            config.put("consumer.session.timeout.ms", 6_000);
            config.put("consumer.heartbeat.interval.ms", 500);
        }

        var builder = new StreamsBuilder();
        builder.<String, String>stream(args[1])
                .flatMapValues(line -> List.of(line.split(" ")))
                .groupBy((key, word) -> word)
                .count()
                .toStream()
                .mapValues((word, count) -> word + " " + count)
                .to(args[2]);
        var streams = new KafkaStreams(builder.build(), config);
        // An error that Streams cannot recover from ends the process, and so the test.
        streams.setUncaughtExceptionHandler(error -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
            return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        streams.start();
    }
}
