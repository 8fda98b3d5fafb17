import com.rabbitmq.client.Channel;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.MessageProperties;
import java.io.IOException;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;

/** The row of plain jobs on a quorum queue, with persistent messages, asynchronous confirms and manual acknowledgements. */
public class RabbitJobs {
    public static void main(String[] args) throws Exception {
        Run.row(() -> {
            plain("bulk", 4, 500, 100);
            plain("single", 8, 1, 1);
        });
    }

    /** One acknowledgement covers `together` jobs. They are fewer than the prefetch, so deliveries go on meanwhile. */
    static void plain(String queue, int workers, int prefetch, int together) throws Exception {
        Channel publisher = connect();
        publisher.queueDeclare(queue, true, false, false, Map.of("x-queue-type", "quorum"));
        publisher.confirmSelect();
        publisher.addConfirmListener((tag, multiple) -> {}, (tag, multiple) -> Run.fail(new IOException("a job is refused")));
        var done = new AtomicLong();
        for (int worker = 0; worker < workers; worker++) {
            Channel channel = connect();
            channel.basicQos(prefetch);
            channel.basicConsume(queue, false, (consumer, job) -> {
                long tag = job.getEnvelope().getDeliveryTag();
                if (tag % together == 0) {
                    channel.basicAck(tag, together > 1);
                    done.addAndGet(together);
                }
            }, consumer -> {});
        }
        Run.flow(queue, () -> publisher.basicPublish("", queue, MessageProperties.MINIMAL_PERSISTENT_BASIC, Run.JOB), done,
                () -> Run.await("a job", () -> done.get() > 0));
        publisher.queueDelete(queue);
    }

    /** Each has a connection of its own, as each member of a share group has. */
    static Channel connect() throws Exception {
        var factory = new ConnectionFactory();
        factory.setUri("amqp://" + Run.SERVERS);
        factory.setAutomaticRecoveryEnabled(false);
        return factory.newConnection().createChannel();
    }
}
