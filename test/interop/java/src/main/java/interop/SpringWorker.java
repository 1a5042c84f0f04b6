package interop;

import io.awspring.cloud.sqs.annotation.SqsListener;
import io.awspring.cloud.sqs.listener.SqsHeaders.MessageSystemAttributes;
import io.awspring.cloud.sqs.listener.Visibility;
import java.util.concurrent.CountDownLatch;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.messaging.Message;
import org.springframework.messaging.MessageHeaders;

/** Listens to the queue in the property "queue", and prints each delivery. Some bodies ask for a mishap. */
@EnableAutoConfiguration
public class SpringWorker {
    private static final int HOUR = 3600;

    private final CountDownLatch redelivered = new CountDownLatch(1);

    public static void main(String[] args) {
        SpringApplication.run(SpringWorker.class, args);
        System.out.println("listening");
    }

    @SqsListener(value = "${queue}", pollTimeoutSeconds = "20", maxMessagesPerPoll = "5", maxConcurrentMessages = "15")
    void handle(Message<String> message, Visibility visibility) throws InterruptedException {
        MessageHeaders headers = message.getHeaders();
        String body = message.getPayload();
        Object count = headers.get(MessageSystemAttributes.SQS_APPROXIMATE_RECEIVE_COUNT);
        boolean first = "1".equals(count);
        if (body.equals("extend")) {
            visibility.changeTo(HOUR);
        }
        System.out.printf("began %s count=%s sender=%s cents=%s%n", body, count,
                headers.get(MessageSystemAttributes.SQS_SENDER_ID), headers.get("cents", Integer.class));
        if (body.endsWith("fail") && first) {
            throw new IllegalStateException("the first delivery fails");
        }
        if (body.equals("hang") && first) {
            hang();
        }
        if (body.equals("extend") || body.startsWith("outlast") && first) {
            redelivered.await();
        } else if (body.startsWith("outlast")) {
            visibility.changeTo(HOUR);
            redelivered.countDown();
            if (body.equals("outlast-alone")) {
                hang(); // Only the late acknowledgement of the first delivery can then delete the message.
            }
        }
        System.out.printf("finished %s%n", body);
    }

    private static void hang() throws InterruptedException {
        new CountDownLatch(1).await();
    }
}
