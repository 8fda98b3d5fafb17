import java.io.FileReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.MapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.ListState;
import org.apache.flink.api.common.state.ListStateDescriptor;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * Writes each number of app-in with the running sum to app-out, exactly once: FlinkSums NAMING_STRATEGY [CHECKPOINT].
 * Without a checkpoint to resume, it halts between a checkpoint and its commit, and names that in the file "halted".
 */
public class FlinkSums implements MapFunction<String, String>, CheckpointedFunction {
    private static final Path CHECKPOINTS = Path.of("checkpoints").toAbsolutePath();
    private static final int HALTED = 42;

    private transient ListState<Long> state;
    private long sum;
    private boolean halts;
    private String lastCheckpoint;

    public static void main(String[] arguments) throws Exception {
        var client = new Properties();
        client.load(new FileReader("client.properties"));
        var config = Configuration.fromMap(Map.of(
                "execution.checkpointing.interval", "500 ms",
                "execution.checkpointing.dir", CHECKPOINTS.toUri().toString(),
                "execution.checkpointing.create-subdir", "false",
                "rest.bind-address", "127.0.0.1"));
        if (arguments.length > 1) {
            config.setString("execution.state-recovery.path", arguments[1]);
        }
        var text = new SimpleStringSchema();
        var source = KafkaSource.<String>builder().setProperties(client).setTopics("app-in").setGroupId("app")
                .setValueOnlyDeserializer(text).build();
        var sink = KafkaSink.<String>builder().setKafkaProducerConfig(client)
                .setProperty("transaction.timeout.ms", "900000")
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE).setTransactionalIdPrefix("app")
                .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder().setTopic("app-out")
                        .setKeySerializationSchema(text).setValueSerializationSchema(text).build());
        if (!arguments[0].equals("default")) {
            // The connector of Flink 1 lacks this class.
            var strategy = Class.forName("org.apache.flink.connector.kafka.sink.TransactionNamingStrategy");
            sink.getClass().getMethod("setTransactionNamingStrategy", strategy)
                    .invoke(sink, strategy.getField(arguments[0]).get(null));
        }
        var job = StreamExecutionEnvironment.createLocalEnvironment(1, config);
        job.fromSource(source, WatermarkStrategy.noWatermarks(), "in").map(new FlinkSums()).sinkTo(sink.build());
        job.execute();
    }

    @Override
    public String map(String number) throws Exception {
        if (lastCheckpoint != null) {
            // The sink commits on this thread, so it never hears that the checkpoint is complete.
            while (!Files.exists(Path.of(lastCheckpoint, "_metadata"))) {
                Thread.sleep(10);
            }
            Files.writeString(Path.of("halted"), lastCheckpoint);
            Runtime.getRuntime().halt(HALTED);
        }
        if (halts) {
            // Leaves records for the time after the checkpoint.
            Thread.sleep(100);
        }
        sum += Long.parseLong(number);
        return number + " " + sum;
    }

    @Override
    public void snapshotState(FunctionSnapshotContext context) throws Exception {
        state.update(List.of(sum));
        if (halts && sum > 0) {
            lastCheckpoint = CHECKPOINTS.resolve("chk-" + context.getCheckpointId()).toString();
        }
    }

    @Override
    public void initializeState(FunctionInitializationContext context) throws Exception {
        state = context.getOperatorStateStore().getListState(new ListStateDescriptor<>("sum", Long.class));
        state.get().forEach(stored -> sum = stored);
        halts = !context.isRestored();
    }
}
