import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.concurrent.Future;
import software.amazon.awssdk.auth.credentials.AwsBasicCredentials;
import software.amazon.awssdk.auth.credentials.StaticCredentialsProvider;
import software.amazon.kinesis.producer.KinesisProducer;
import software.amazon.kinesis.producer.KinesisProducerConfiguration;
import software.amazon.kinesis.producer.UserRecordResult;

/**
 * Writes rounds of aggregated records with the Kinesis Producer Library, until a line arrives on its input.
 *
 * <p>Arguments: the port, the stream, the number of keys, and the first round. A round has one record for each key,
 * whose data is the round's number. It is printed when all its records are stored, so the order of each key is known.
 */
public final class Producer {
    private Producer() {}

    public static void main(String[] arguments) throws Exception {
        var port = Integer.parseInt(arguments[0]);
        var keys = Integer.parseInt(arguments[2]);
        var producer = new KinesisProducer(new KinesisProducerConfiguration()
            .setKinesisEndpoint("127.0.0.1").setKinesisPort(port)
            .setCloudwatchEndpoint("127.0.0.1").setCloudwatchPort(port)
            .setStsEndpoint("127.0.0.1").setStsPort(port)
            .setRegion("us-east-1")
            .setCredentialsProvider(StaticCredentialsProvider.create(AwsBasicCredentials.create("any", "any")))
            .setMetricsLevel("none")
            .setLogLevel("warning")
            .setRecordTtl(120_000)
            .setRequestTimeout(60_000)
            .setVerifyCertificate(false));
        try {
            for (var round = Integer.parseInt(arguments[3]); System.in.available() == 0; round++) {
                var results = new ArrayList<Future<UserRecordResult>>();
                for (var key = 0; key < keys; key++) {
                    var data = ByteBuffer.wrap(Integer.toString(round).getBytes(StandardCharsets.UTF_8));
                    results.add(producer.addUserRecord(arguments[1], "key-" + key, data));
                }
                for (var result : results) result.get();
                System.out.println(round);
                Thread.sleep(200);
            }
        } finally {
            producer.destroy();
        }
        System.exit(0);
    }
}
