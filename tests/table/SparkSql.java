import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import org.apache.iceberg.Files;
import org.apache.iceberg.io.FileIO;
import org.apache.iceberg.io.InputFile;
import org.apache.iceberg.io.OutputFile;
import org.apache.iceberg.io.SeekableInputStream;
import org.apache.spark.sql.SparkSession;

/** Answers each line of SQL with one line: its rows as a JSON array, or its error. */
public class SparkSql {
    public static void main(String[] args) throws Exception {
        var spark = SparkSession.builder().master("local[1]")
            .config("spark.ui.enabled", false)
            .config("spark.log.level", "ERROR")
            .config("spark.sql.shuffle.partitions", 1)
            .config("spark.sql.session.timeZone", "UTC")
            .config("spark.sql.jsonGenerator.ignoreNullFields", false)
            .config("spark.sql.extensions", "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions")
            .getOrCreate();
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = input.readLine()) != null; ) {
            try {
                System.out.println(spark.sql(line).toJSON().collectAsList());
            } catch (Exception error) {
                System.out.println(error.toString().replace('\n', ' '));
            }
        }
    }

    /** Reads s3://bucket/KEY from the file bucket/KEY, which spares the tests Amazon's SDK. */
    public static class CopiedBucket implements FileIO {
        record Copy(String location, InputFile file) implements InputFile {
            public long getLength() { return file.getLength(); }
            public SeekableInputStream newStream() { return file.newStream(); }
            public boolean exists() { return file.exists(); }
        }

        public InputFile newInputFile(String location) {
            return new Copy(location, Files.localInput(location.replaceFirst("^\\w+://", "")));
        }

        public OutputFile newOutputFile(String location) { throw new UnsupportedOperationException(); }
        public void deleteFile(String location) { throw new UnsupportedOperationException(); }
    }
}
