import java.io.FileReader;
import java.util.HashMap;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.annotation.RetryableTopic;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.config.ShareKafkaListenerContainerFactory;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.DefaultShareConsumerFactory;
import org.springframework.kafka.core.KafkaAdmin;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.ContainerProperties.ShareAckMode;
import org.springframework.kafka.support.ShareAcknowledgment;
import org.springframework.kafka.transaction.KafkaTransactionManager;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

/** Three listeners that fail at first. Each writes its attempts to app-out. */
@EnableKafka
public class SpringListeners {
    private static final Map<String, Object> CLIENT = new HashMap<>(Map.of(
            "key.serializer", StringSerializer.class, "value.serializer", StringSerializer.class,
            "key.deserializer", StringDeserializer.class, "value.deserializer", StringDeserializer.class));
    private static KafkaTemplate<String, String> plain;
    private static KafkaTemplate<String, String> transactional;

    public static void main(String[] arguments) throws Exception {
        var client = new Properties();
        client.load(new FileReader("client.properties"));
        client.forEach((key, value) -> CLIENT.put(key.toString(), value));
        plain = new KafkaTemplate<>(new DefaultKafkaProducerFactory<>(CLIENT));
        transactional = new KafkaTemplate<>(new DefaultKafkaProducerFactory<>(with("transactional.id", "app-")));
        new AnnotationConfigApplicationContext(SpringListeners.class, ThreadPoolTaskScheduler.class, Listeners.class);
    }

    public static class Listeners {
        private int attempts;

        @RetryableTopic(attempts = "2")
        @KafkaListener(topics = "app-in", groupId = "app-retries")
        public void retry(ConsumerRecord<String, String> record) {
            plain.send("app-out", "tried " + record.topic());
            throw new IllegalStateException("always fails");
        }

        @KafkaListener(topics = "app-in-dlt", groupId = "app-transactions", containerFactory = "transactions")
        public void rollBack(String value) {
            transactional.send("app-out", "transaction " + ++attempts).join();
            if (attempts == 1) {
                throw new IllegalStateException("fails once");
            }
        }

        @KafkaListener(topics = "app-queue", groupId = "app-workers", containerFactory = "shares")
        public void release(ConsumerRecord<String, String> record, ShareAcknowledgment acknowledgment) {
            short count = record.deliveryCount().orElseThrow();
            plain.send("app-out", "delivery " + count);
            if (count < 3) {
                acknowledgment.release();
            } else {
                acknowledgment.acknowledge();
            }
        }
    }

    @Bean
    KafkaAdmin admin() {
        return new KafkaAdmin(CLIENT);
    }

    @Bean
    KafkaTemplate<String, String> kafkaTemplate() {
        return plain;
    }

    @Bean
    ConcurrentKafkaListenerContainerFactory<String, String> kafkaListenerContainerFactory() {
        var factory = new ConcurrentKafkaListenerContainerFactory<String, String>();
        factory.setConsumerFactory(new DefaultKafkaConsumerFactory<>(with("auto.offset.reset", "earliest")));
        return factory;
    }

    @Bean
    ConcurrentKafkaListenerContainerFactory<String, String> transactions() {
        var factory = kafkaListenerContainerFactory();
        factory.getContainerProperties()
                .setKafkaAwareTransactionManager(new KafkaTransactionManager<>(transactional.getProducerFactory()));
        return factory;
    }

    @Bean
    ShareKafkaListenerContainerFactory<String, String> shares() {
        var factory = new ShareKafkaListenerContainerFactory<String, String>(new DefaultShareConsumerFactory<>(CLIENT));
        factory.getContainerProperties().setShareAckMode(ShareAckMode.MANUAL);
        return factory;
    }

    private static Map<String, Object> with(String key, String value) {
        var config = new HashMap<>(CLIENT);
        config.put(key, value);
        return config;
    }
}
