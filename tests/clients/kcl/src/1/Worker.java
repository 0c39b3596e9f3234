import com.amazonaws.auth.EnvironmentVariableCredentialsProvider;
import com.amazonaws.client.builder.AwsClientBuilder;
import com.amazonaws.services.cloudwatch.AmazonCloudWatchClientBuilder;
import com.amazonaws.services.dynamodbv2.AmazonDynamoDBClientBuilder;
import com.amazonaws.services.kinesis.AmazonKinesisClientBuilder;
import com.amazonaws.services.kinesis.clientlibrary.interfaces.v2.IRecordProcessorFactory;
import com.amazonaws.services.kinesis.clientlibrary.lib.worker.InitialPositionInStream;
import com.amazonaws.services.kinesis.clientlibrary.lib.worker.KinesisClientLibConfiguration;
import com.amazonaws.services.kinesis.clientlibrary.lib.worker.Worker.Builder;
import java.io.FileOutputStream;
import java.io.OutputStream;

/**
 * One worker of an application of KCL 1. Its records, leases and metrics all go to one endpoint.
 *
 * <p>Arguments: the application, the worker's name, and the file for the records. It ends when its input ends.
 */
public final class Worker {
    private Worker() {}

    // All constructors of the configuration are deprecated.
    @SuppressWarnings("deprecation")
    public static void main(String[] arguments) throws Exception {
        var name = arguments[1];
        var file = new FileOutputStream(arguments[2], true);
        var credentials = new EnvironmentVariableCredentialsProvider();
        var config = new KinesisClientLibConfiguration(arguments[0], System.getenv("STREAM"), credentials, name)
            .withInitialPositionInStream(InitialPositionInStream.TRIM_HORIZON)
            .withShardSyncIntervalMillis(1_000)
            .withFailoverTimeMillis(3_000)
            .withParentShardPollIntervalMillis(500)
            .withIdleTimeBetweenReadsInMillis(250);
        IRecordProcessorFactory processors = () -> new Processor(name, file);
        var worker = new Builder().config(config).recordProcessorFactory(processors)
            .kinesisClient(client(AmazonKinesisClientBuilder.standard()))
            .dynamoDBClient(client(AmazonDynamoDBClientBuilder.standard()))
            .cloudWatchClient(client(AmazonCloudWatchClientBuilder.standard()))
            .build();
        new Thread(worker).start();

        System.in.transferTo(OutputStream.nullOutputStream());
        System.exit(0);
    }

    private static <C> C client(AwsClientBuilder<?, C> builder) {
        var endpoint = System.getenv("AWS_ENDPOINT_URL");
        builder.setEndpointConfiguration(new AwsClientBuilder.EndpointConfiguration(endpoint, "us-east-1"));
        builder.setCredentials(new EnvironmentVariableCredentialsProvider());
        return builder.build();
    }
}
