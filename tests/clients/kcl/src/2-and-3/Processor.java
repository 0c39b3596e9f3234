import java.io.IOException;
import java.io.OutputStream;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.locks.LockSupport;
import software.amazon.kinesis.exceptions.InvalidStateException;
import software.amazon.kinesis.exceptions.ShutdownException;
import software.amazon.kinesis.lifecycle.events.InitializationInput;
import software.amazon.kinesis.lifecycle.events.LeaseLostInput;
import software.amazon.kinesis.lifecycle.events.ProcessRecordsInput;
import software.amazon.kinesis.lifecycle.events.ShardEndedInput;
import software.amazon.kinesis.lifecycle.events.ShutdownRequestedInput;
import software.amazon.kinesis.processor.RecordProcessorCheckpointer;
import software.amazon.kinesis.processor.ShardRecordProcessor;

/** Appends the records of a shard to the file that all workers of the application share, and then checkpoints. */
final class Processor implements ShardRecordProcessor {
    private final String worker;
    private final OutputStream file;
    private String shard;

    Processor(String worker, OutputStream file) {
        this.worker = worker;
        this.file = file;
    }

    @Override
    public void initialize(InitializationInput input) {
        shard = input.shardId();
    }

    @Override
    public void processRecords(ProcessRecordsInput input) {
        // A worker that is killed may leave half a line. So a batch begins a new line, and a whole line ends with a dot.
        var lines = new StringBuilder("\n");
        var checkpoints = true;
        for (var record : input.records()) {
            // Two partition keys let a test provoke faults.
            while (record.partitionKey().equals("hang")) LockSupport.park();
            checkpoints = !record.partitionKey().equals("no-checkpoint");
            var data = StandardCharsets.UTF_8.decode(record.data());
            lines.append(String.join(" ", worker, record.partitionKey(), data, shard, record.sequenceNumber(), ".\n"));
        }
        try {
            file.write(lines.toString().getBytes(StandardCharsets.UTF_8));
        } catch (IOException failed) {
            throw new UncheckedIOException(failed);
        }
        if (checkpoints) checkpoint(input.checkpointer());
    }

    @Override
    public void leaseLost(LeaseLostInput input) {}

    @Override
    public void shardEnded(ShardEndedInput input) {
        checkpoint(input.checkpointer());
    }

    @Override
    public void shutdownRequested(ShutdownRequestedInput input) {
        checkpoint(input.checkpointer());
    }

    private void checkpoint(RecordProcessorCheckpointer checkpointer) {
        try {
            checkpointer.checkpoint();
        } catch (ShutdownException lost) {
            System.err.println("another worker has " + shard);
        } catch (InvalidStateException failed) {
            throw new IllegalStateException(failed);
        }
    }
}
