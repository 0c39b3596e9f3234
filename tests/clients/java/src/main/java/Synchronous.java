import java.util.Collections;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.services.kinesis.KinesisClient;
import software.amazon.awssdk.services.kinesis.model.PutRecordsRequestEntry;

/** The synchronous client, which uses HTTP/1.1: writes four large records, and prints how many it reads back. */
public final class Synchronous {
    public static void main(String[] arguments) {
        String stream = System.getenv("STREAM");
        try (KinesisClient kinesis = KinesisClient.create()) {
            kinesis.createStream(r -> r.streamName(stream).shardCount(1));
            kinesis.waiter().waitUntilStreamExists(r -> r.streamName(stream));
            var data = SdkBytes.fromByteArray(new byte[500_000]);
            var entry = PutRecordsRequestEntry.builder().partitionKey("key").data(data).build();
            kinesis.putRecords(r -> r.streamName(stream).records(Collections.nCopies(4, entry)));
            String iterator = kinesis.getShardIterator(r -> r
                .streamName(stream).shardId("shardId-000000000000").shardIteratorType("TRIM_HORIZON")).shardIterator();
            int read = 0;
            while (read < 4) {
                String from = iterator;
                var page = kinesis.getRecords(r -> r.shardIterator(from));
                read += page.records().size();
                iterator = page.nextShardIterator();
            }
            System.out.println(read);
        }
    }
}
