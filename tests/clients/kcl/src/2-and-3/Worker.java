import java.io.FileOutputStream;
import java.io.OutputStream;
import java.net.URI;
import java.util.List;
import java.util.concurrent.TimeUnit;
import software.amazon.awssdk.services.cloudwatch.CloudWatchAsyncClient;
import software.amazon.awssdk.services.dynamodb.DynamoDbAsyncClient;
import software.amazon.awssdk.services.kinesis.KinesisAsyncClient;
import software.amazon.kinesis.common.ConfigsBuilder;
import software.amazon.kinesis.common.InitialPositionInStream;
import software.amazon.kinesis.common.InitialPositionInStreamExtended;
import software.amazon.kinesis.common.KinesisClientUtil;
import software.amazon.kinesis.coordinator.Scheduler;
import software.amazon.kinesis.metrics.MetricsLevel;
import software.amazon.kinesis.processor.SingleStreamTracker;
import software.amazon.kinesis.retrieval.polling.PollingConfig;

/**
 * One worker of an application of the Kinesis Client Library. Its records, leases and metrics all go to one endpoint.
 *
 * <p>Arguments: the application, the worker's name, the file for the records, and options. It hands its shards over
 * and ends when its input ends.
 */
public final class Worker {
    private Worker() {}

    public static void main(String[] arguments) throws Exception {
        var stream = System.getenv("STREAM");
        var name = arguments[1];
        var options = List.of(arguments).subList(3, arguments.length);
        // The SDK of KCL 2.6 does not read this variable by itself.
        var endpoint = URI.create(System.getenv("AWS_ENDPOINT_URL"));
        var kinesis = KinesisClientUtil.createKinesisAsyncClient(KinesisAsyncClient.builder().endpointOverride(endpoint));
        var dynamo = DynamoDbAsyncClient.builder().endpointOverride(endpoint).build();
        var cloudWatch = CloudWatchAsyncClient.builder().endpointOverride(endpoint).build();
        var file = new FileOutputStream(arguments[2], true);

        var start = InitialPositionInStreamExtended.newInitialPosition(InitialPositionInStream.TRIM_HORIZON);
        var configs = new ConfigsBuilder(new SingleStreamTracker(stream, start), arguments[0],
            kinesis, dynamo, cloudWatch, name, () -> new Processor(name, file));
        if (options.contains("own-table")) configs.tableName(arguments[0] + "-leases");
        // By default an application begins to read after a minute, and each generation of shards takes 20 s.
        var leases = configs.leaseManagementConfig().shardSyncIntervalMillis(1_000).failoverTimeMillis(5_000);
        var coordinator = configs.coordinatorConfig().parentShardPollIntervalMillis(500);
        Tuning.apply(leases, coordinator, options);
        var retrieval = configs.retrievalConfig();
        if (options.contains("polling")) retrieval.retrievalSpecificConfig(new PollingConfig(stream, kinesis));
        var metrics = configs.metricsConfig();
        if (options.contains("no-metrics")) metrics.metricsLevel(MetricsLevel.NONE);
        var scheduler = new Scheduler(configs.checkpointConfig(), coordinator, leases, configs.lifecycleConfig(),
            metrics, configs.processorConfig(), retrieval);
        new Thread(scheduler).start();

        System.in.transferTo(OutputStream.nullOutputStream());
        try {
            scheduler.startGracefulShutdown().get(90, TimeUnit.SECONDS);
        } finally {
            System.exit(0);
        }
    }
}
