import module java.base;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;

/**
 * The clients of `cargo xtask race --day`. One JVM serves all rows and systems, so that it is warmed up once.
 * It reads a command on each line, and answers it with a line, both in JSON. Any failure ends it.
 */
public class Day {
    private static final long DEADLINE_MS = 90_000;

    private final ObjectMapper json = new ObjectMapper();
    /** Between the commands `open` and `close`. */
    private Traffic traffic;

    /** The number of records or calls, and figures by the keys of the race's metrics. */
    public record Answer(int count, Map<String, Double> figures) {
        static final Answer DONE = new Answer(0, Map.of());
    }

    void main() throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((_, failure) -> fail(failure));
        for (String line; (line = IO.readln()) != null; ) {
            IO.println(json.writeValueAsString(run(json.readTree(line))));
        }
    }

    private Answer run(JsonNode command) throws Exception {
        Topic topic = json.treeToValue(command.required("topic"), Topic.class);
        ToIntFunction<String> number = name -> command.required(name).intValue();
        switch (command.required("name").textValue()) {
            case "stagger" -> topic.stagger();
            case "fill" -> topic.fill(number.applyAsInt("records"));
            case "open" -> traffic = new Traffic(topic, json.treeToValue(command.required("flow"), Traffic.Shape.class));
            case "close" -> traffic.close();
            case "send" -> {
                return traffic.send(number.applyAsInt("ms"));
            }
            case "replay" -> {
                return topic.replay(number.applyAsInt("records"));
            }
            case "search" -> {
                return topic.search(number.applyAsInt("records"), number.applyAsInt("ms"));
            }
            case String other -> throw new IllegalArgumentException("there is no command " + other);
        }
        return Answer.DONE;
    }

    static void await(BooleanSupplier holds, Supplier<String> missing) throws InterruptedException {
        for (long end = System.currentTimeMillis() + DEADLINE_MS; !holds.getAsBoolean(); Thread.sleep(2)) {
            if (System.currentTimeMillis() > end) {
                throw new IllegalStateException("after " + DEADLINE_MS + " ms " + missing.get());
            }
        }
    }

    /** The race shows only the last lines, so the message comes again at the end. */
    static void fail(Throwable failure) {
        failure.printStackTrace();
        System.err.println(failure);
        Runtime.getRuntime().halt(1);
    }
}
