import java.io.FileReader;
import java.util.HashMap;
import java.util.Properties;
import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.streaming.Trigger;

/** Copies a time range of app-in to app-range, and then all of it as a stream to app-out: SparkCopy FROM_MS UNTIL_MS. */
public class SparkCopy {
    public static void main(String[] arguments) throws Exception {
        var client = new Properties();
        client.load(new FileReader("client.properties"));
        var options = new HashMap<String, String>();
        client.forEach((key, value) -> options.put("kafka." + key, value.toString()));
        options.put("groupIdPrefix", "app");
        var spark = SparkSession.builder().master("local[2]").config("spark.ui.enabled", false)
                .config("spark.driver.host", "127.0.0.1").config("spark.log.level", "WARN").getOrCreate();
        spark.read().format("kafka").options(options).option("subscribe", "app-in")
                .option("startingTimestamp", arguments[0]).option("endingTimestamp", arguments[1]).load()
                .select("value").write().format("kafka").options(options).option("topic", "app-range").save();
        spark.readStream().format("kafka").options(options).option("subscribe", "app-in")
                .option("startingOffsets", "earliest").load()
                .select("value").writeStream().format("kafka").options(options).option("topic", "app-out")
                .trigger(Trigger.ProcessingTime(500)).option("checkpointLocation", "checkpoints")
                .start().awaitTermination();
    }
}
