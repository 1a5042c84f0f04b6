package interop;

import com.amazon.sqs.javamessaging.ProviderConfiguration;
import com.amazon.sqs.javamessaging.SQSConnectionFactory;
import jakarta.jms.Connection;
import jakarta.jms.JMSException;
import jakarta.jms.Queue;
import jakarta.jms.Session;
import jakarta.jms.TextMessage;
import java.net.URI;
import java.util.Enumeration;
import software.amazon.awssdk.auth.credentials.AwsBasicCredentials;
import software.amazon.awssdk.auth.credentials.StaticCredentialsProvider;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.sqs.SqsClient;

/** With the arguments QUEUE REPLY-QUEUE, makes a request and prints the reply. With QUEUE, answers one request. */
final class JmsPeer {
    void main(String[] args) throws JMSException {
        SqsClient sqs = SqsClient.builder()
                .endpointOverride(URI.create(System.getenv("AWS_ENDPOINT_URL_SQS")))
                .region(Region.of("sealmq"))
                .credentialsProvider(StaticCredentialsProvider.create(AwsBasicCredentials.create("unused", "unused")))
                .build();
        // Closing the connection would wait for its long poll, so the process exits instead.
        Connection connection = new SQSConnectionFactory(new ProviderConfiguration(), sqs).createConnection();
        Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
        connection.start();
        if (args.length == 2) {
            request(session, session.createQueue(args[0]), session.createQueue(args[1]));
        } else {
            answer(session, session.createQueue(args[0]));
        }
        System.exit(0);
    }

    private static void request(Session session, Queue requests, Queue replies) throws JMSException {
        System.out.println("endpoint " + System.getenv("AWS_ENDPOINT_URL_SQS"));
        TextMessage request = session.createTextMessage("order 17");
        request.setJMSReplyTo(replies);
        request.setJMSCorrelationID("request-1");
        session.createProducer(requests).send(request);
        TextMessage reply = (TextMessage) session.createConsumer(replies).receive();
        System.out.println("reply to " + reply.getJMSCorrelationID() + ": " + reply.getText());
    }

    private static void answer(Session session, Queue requests) throws JMSException {
        TextMessage request = (TextMessage) session.createConsumer(requests).receive();
        System.out.println("reply at " + request.getJMSReplyTo());
        for (Enumeration<?> names = request.getPropertyNames(); names.hasMoreElements(); ) {
            String name = (String) names.nextElement();
            System.out.println(name + "=" + request.getObjectProperty(name));
        }
        TextMessage reply = session.createTextMessage("billed " + request.getText());
        reply.setJMSCorrelationID(request.getJMSCorrelationID());
        session.createProducer(request.getJMSReplyTo()).send(reply);
    }
}
