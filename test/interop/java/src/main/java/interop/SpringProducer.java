package interop;

import io.awspring.cloud.sqs.listener.SqsHeaders.MessageSystemAttributes;
import io.awspring.cloud.sqs.operations.SqsTemplate;
import java.util.Arrays;
import java.util.List;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.messaging.Message;
import org.springframework.messaging.support.MessageBuilder;

/**
 * Sends to the queue in its first argument. Each further argument is a body, or a batch of bodies with commas between
 * them. In a FIFO queue, a body is its own deduplication ID, and its first letter is its group.
 */
@EnableAutoConfiguration
public class SpringProducer {
    public static void main(String[] args) {
        String queue = args[0];
        try (var context = SpringApplication.run(SpringProducer.class)) {
            SqsTemplate sqs = context.getBean(SqsTemplate.class);
            for (String bodies : Arrays.copyOfRange(args, 1, args.length)) {
                List<Message<String>> batch = Arrays.stream(bodies.split(",")).map(b -> compose(queue, b)).toList();
                if (batch.size() == 1) {
                    sqs.send(queue, batch.get(0));
                } else {
                    sqs.sendMany(queue, batch);
                }
            }
        }
    }

    private static Message<String> compose(String queue, String body) {
        MessageBuilder<String> message = MessageBuilder.withPayload(body).setHeader("cents", 250);
        if (queue.endsWith(".fifo")) {
            message.setHeader(MessageSystemAttributes.SQS_MESSAGE_GROUP_ID_HEADER, body.substring(0, 1));
            message.setHeader(MessageSystemAttributes.SQS_MESSAGE_DEDUPLICATION_ID_HEADER, body);
        }
        return message.build();
    }
}
