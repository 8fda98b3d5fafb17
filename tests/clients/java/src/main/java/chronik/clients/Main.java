package chronik.clients;

import chronik.harness.Settings;
import chronik.harness.Suite;
import java.util.Properties;

/** Everything a program can ask of a broker by way of kafka-clients. */
public final class Main {
    private Main() {}

    public static void main(String[] ids) throws Exception {
        Settings settings = Settings.fromEnvironment();
        Properties library = new Properties();
        library.load(Main.class.getResourceAsStream("/kafka/kafka-version.properties"));
        String version = library.getProperty("version");
        Suite suite = new Suite("java " + version.substring(0, version.lastIndexOf('.')), version, settings, ids);
        Cluster cluster = new Cluster(settings);
        new TopicChecks(cluster).addTo(suite);
        new ProduceChecks(cluster).addTo(suite);
        new ConsumeChecks(cluster).addTo(suite);
        new AdminChecks(cluster).addTo(suite);
        new ErrorChecks(cluster).addTo(suite);
        new GroupChecks(cluster).addTo(suite);
        new GroupAdminChecks(cluster).addTo(suite);
        new ConsumerProtocolChecks(cluster).addTo(suite);
        new TransactionChecks(cluster).addTo(suite);
        suite.run();
    }
}
