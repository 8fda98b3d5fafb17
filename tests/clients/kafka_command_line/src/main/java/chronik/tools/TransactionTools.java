package chronik.tools;

import chronik.harness.Expect;
import chronik.harness.Security;
import chronik.harness.Suite;
import chronik.harness.Topics;
import chronik.harness.Wait;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.tools.FeatureCommand;
import org.apache.kafka.tools.TransactionsCommand;

/** kafka-transactions on open transactions, and kafka-features on the version of their protocol. */
final class TransactionTools {
    private static final int TIMEOUT_MS = 600_000;

    private final Console console;

    TransactionTools(Console console) {
        this.console = console;
    }

    void addTo(Suite suite) {
        suite.add("tools-transactions", this::look);
        suite.add("tools-transactions-abort", this::abort);
        suite.add("tools-transaction-version", this::version);
    }

    private void look() throws Exception {
        String topic = console.topic("looked-at", 1);
        try (KafkaProducer<String, String> producer = open(topic)) {
            List<String> listed = listed(topic);
            Expect.equal("state in " + listed, "Ongoing", listed.get(3));

            List<String> described = Console.rows(run("describe", "--transactional-id", topic)).get(1);
            Expect.equal("coordinator", listed.get(1), described.get(0));
            Expect.equal("id and producer", List.of(topic, listed.get(2)), described.subList(1, 3));
            Expect.equal("state and timeout", List.of("Ongoing", "" + TIMEOUT_MS), described.subList(4, 6));
            Expect.equal("partitions", topic + "-0", described.get(described.size() - 1));

            Expect.equal("producer and epoch", described.subList(2, 4), producerOf(topic).subList(0, 2));
            Expect.equal("start of the transaction", "0", startOfTransaction(topic));

            // It is older than this limit, but its coordinator knows it.
            String hanging = run("find-hanging", "--topic", topic, "--max-transaction-timeout", "0");
            Expect.equal("header and hanging transactions", 1, Console.rows(hanging).size());

            producer.commitTransaction();
        }
        Wait.until("the end of the transaction", () -> listed(topic).get(3).equals("CompleteCommit"));
        Expect.equal("start of a transaction after the commit", "None", startOfTransaction(topic));
        Expect.contains(console.fail(TransactionsCommand::main, "describe", "--transactional-id", topic + "-never"),
                "Failed to describe");
    }

    /** One transaction is aborted at its partition, and one at its coordinator. */
    private void abort() throws Exception {
        String topic = console.topic("aborted", 1);
        String terminated = console.topic("terminated", 1);
        open(topic).close(Duration.ZERO);
        open(terminated).close(Duration.ZERO);
        try (Topics topics = new Topics(console.settings().bootstrap())) {
            topics.write(topic, List.of("behind it"));
            Expect.equal("records behind an open transaction", List.of(), committed(topics, topic));

            run("abort", "--topic", topic, "--partition", "0", "--start-offset", "0");
            Wait.until("the record behind it", () -> !committed(topics, topic).isEmpty());
            Expect.equal("committed records", List.of("behind it"), committed(topics, topic));

            run("forceTerminateTransaction", "--transactionalId", terminated);
            Wait.until("the end of the transaction", () -> startOfTransaction(terminated).equals("None"));
            Expect.equal("committed records", List.of(), committed(topics, terminated));
        }
    }

    private void version() throws Exception {
        Expect.equal("the level of a new cluster", "2", level());
        console.run(FeatureCommand::main, "downgrade", "--feature", "transaction.version=1");
        Wait.until("level 1", () -> level().equals("1"));
        console.run(FeatureCommand::main, "upgrade", "--feature", "transaction.version=2");
        Wait.until("level 2", () -> level().equals("2"));
        Expect.contains(console.fail(FeatureCommand::main, "upgrade", "--feature", "transaction.version=3"),
                "transaction.version");
    }

    private String level() throws Exception {
        List<String> row = Console.rows(console.run(FeatureCommand::main, "describe")).stream()
                .filter(one -> one.contains("transaction.version"))
                .findFirst()
                .orElseThrow(() -> new AssertionError("there is no feature transaction.version"));
        return row.get(row.indexOf("FinalizedVersionLevel:") + 1);
    }

    /** A producer with an open transaction of one record. The topic's name is also its transactional id. */
    private KafkaProducer<String, String> open(String topic) throws Exception {
        Map<String, Object> settings = Security.with(Map.of("bootstrap.servers", console.settings().bootstrap(),
                "transactional.id", topic, "transaction.timeout.ms", TIMEOUT_MS));
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        producer.beginTransaction();
        Wait.get("Produce", producer.send(new ProducerRecord<>(topic, "open")));
        return producer;
    }

    private String run(String... arguments) throws Exception {
        return console.run(TransactionsCommand::main, arguments);
    }

    /** Transactional id, coordinator, producer id and state. */
    private List<String> listed(String id) throws Exception {
        List<List<String>> rows = Console.rows(run("list"), id);
        Expect.equal("rows of " + id, 1, rows.size());
        return rows.get(0);
    }

    private List<String> producerOf(String topic) throws Exception {
        List<List<String>> rows = Console.rows(run("describe-producers", "--topic", topic, "--partition", "0"));
        Expect.equal("header and producers in " + rows, 2, rows.size());
        return rows.get(1);
    }

    private String startOfTransaction(String topic) throws Exception {
        List<String> row = producerOf(topic);
        return row.get(row.size() - 1);
    }

    private static List<String> committed(Topics topics, String topic) throws Exception {
        return topics.read(topic, new StringDeserializer()).stream().map(ConsumerRecord::value).toList();
    }
}
