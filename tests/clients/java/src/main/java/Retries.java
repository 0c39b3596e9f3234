import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.core.exception.SdkException;
import software.amazon.awssdk.services.kinesis.KinesisClient;
import software.amazon.awssdk.services.kinesis.model.PutRecordsRequestEntry;

/** The synchronous client with its default settings, as a program of tests/clients/retries.rs. */
public final class Retries {
    private static final String STREAM = System.getenv("STREAM");
    private static final KinesisClient KINESIS = KinesisClient.create();
    private static final Queue<String> WRITTEN = new ConcurrentLinkedQueue<>();
    private static final Queue<List<Integer>> FAILED = new ConcurrentLinkedQueue<>();
    private static volatile boolean inputEnded;

    public static void main(String[] arguments) throws Exception {
        var writers = IntStream.range(0, 6).mapToObj(writer -> new Thread(() -> write(writer))).toList();
        writers.forEach(Thread::start);
        while (System.in.read() >= 0) {
            System.out.println(WRITTEN.size());
        }
        inputEnded = true;
        for (Thread writer : writers) {
            writer.join();
        }
        System.out.printf("{\"written\": %s, \"failed\": %s}%n", WRITTEN, FAILED);
    }

    private static void write(int writer) {
        for (int serial = 1; !inputEnded; serial++) {
            put(IntStream.range(writer * 5, writer * 5 + (serial % 2 == 1 ? 1 : 5)).boxed().toList(), serial);
            LockSupport.parkNanos(100_000_000);
        }
    }

    private static void put(List<Integer> keys, int serial) {
        var records = keys.stream().map(key -> PutRecordsRequestEntry.builder()
            .partitionKey("key-" + key).data(SdkBytes.fromUtf8String(key + ":" + serial + ":")).build()).toList();
        try {
            if (keys.size() == 1) {
                var only = records.get(0);
                var put = KINESIS.putRecord(r -> r.streamName(STREAM).partitionKey(only.partitionKey()).data(only.data()));
                note(keys.get(0), serial, put.shardId(), put.sequenceNumber());
                return;
            }
            var results = KINESIS.putRecords(r -> r.streamName(STREAM).records(records)).records();
            for (int nth = 0; nth < keys.size(); nth++) {
                note(keys.get(nth), serial, results.get(nth).shardId(), results.get(nth).sequenceNumber());
            }
        } catch (SdkException error) {
            keys.forEach(key -> note(key, serial, null, null));
        }
    }

    private static void note(int key, int serial, String shard, String number) {
        if (shard == null) {
            FAILED.add(List.of(key, serial));
        } else {
            WRITTEN.add("[\"key-%d\", \"%d:%d:\", \"%s\", \"%s\"]".formatted(key, key, serial, shard, number));
        }
    }
}
