package interop;

import java.net.URI;
import java.time.Duration;
import java.util.Arrays;
import java.util.concurrent.CompletableFuture;
import software.amazon.awssdk.auth.credentials.AwsBasicCredentials;
import software.amazon.awssdk.auth.credentials.StaticCredentialsProvider;
import software.amazon.awssdk.core.interceptor.Context;
import software.amazon.awssdk.core.interceptor.ExecutionAttributes;
import software.amazon.awssdk.core.interceptor.ExecutionInterceptor;
import software.amazon.awssdk.core.interceptor.SdkExecutionAttribute;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.sqs.SqsAsyncClient;
import software.amazon.awssdk.services.sqs.batchmanager.SqsAsyncBatchManager;

/** Sends its further arguments to the queue in the first through the batch manager. Only the SDK retries. */
final class BatchSender implements ExecutionInterceptor {
    void main(String[] args) {
        try (SqsAsyncClient sqs = connect(); SqsAsyncBatchManager batches = sqs.batchManager()) {
            String url = sqs.getQueueUrl(request -> request.queueName(args[0])).join().queueUrl();
            CompletableFuture.allOf(Arrays.stream(args).skip(1)
                    .map(body -> batches.sendMessage(request -> request.queueUrl(url).messageBody(body)))
                    .toArray(CompletableFuture<?>[]::new)).join();
        }
        System.exit(0); // An idle thread of the SDK would keep the process for another minute.
    }

    private SqsAsyncClient connect() {
        return SqsAsyncClient.builder()
                .endpointOverride(URI.create(System.getenv("AWS_ENDPOINT_URL_SQS")))
                .region(Region.of("sealmq"))
                .credentialsProvider(StaticCredentialsProvider.create(AwsBasicCredentials.create("unused", "unused")))
                .overrideConfiguration(client -> client
                        .addExecutionInterceptor(this)
                        .apiCallTimeout(Duration.ofMinutes(5))
                        // A busy machine may need longer to lift the limit than the default attempts last.
                        .retryStrategy(retries -> retries.maxAttempts(30)))
                .build();
    }

    @Override
    public void afterTransmission(Context.AfterTransmission context, ExecutionAttributes attributes) {
        System.out.printf("%s got %d %s%n", attributes.getAttribute(SdkExecutionAttribute.OPERATION_NAME),
                context.httpResponse().statusCode(),
                context.httpResponse().firstMatchingHeader("x-amzn-query-error").orElse(""));
    }
}
