import com.amazonaws.services.kinesis.clientlibrary.exceptions.InvalidStateException;
import com.amazonaws.services.kinesis.clientlibrary.exceptions.ShutdownException;
import com.amazonaws.services.kinesis.clientlibrary.interfaces.IRecordProcessorCheckpointer;
import com.amazonaws.services.kinesis.clientlibrary.interfaces.v2.IRecordProcessor;
import com.amazonaws.services.kinesis.clientlibrary.lib.worker.ShutdownReason;
import com.amazonaws.services.kinesis.clientlibrary.types.InitializationInput;
import com.amazonaws.services.kinesis.clientlibrary.types.ProcessRecordsInput;
import com.amazonaws.services.kinesis.clientlibrary.types.ShutdownInput;
import java.io.IOException;
import java.io.OutputStream;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;

/** Appends the records of a shard to the file that all workers of the application share, and then checkpoints. */
final class Processor implements IRecordProcessor {
    private final String worker;
    private final OutputStream file;
    private String shard;

    Processor(String worker, OutputStream file) {
        this.worker = worker;
        this.file = file;
    }

    @Override
    public void initialize(InitializationInput input) {
        shard = input.getShardId();
    }

    @Override
    public void processRecords(ProcessRecordsInput input) {
        // A worker that is killed may leave half a line. So a batch begins a new line, and a whole line ends with a dot.
        var lines = new StringBuilder("\n");
        for (var record : input.getRecords()) {
            var data = StandardCharsets.UTF_8.decode(record.getData());
            lines.append(
                String.join(" ", worker, record.getPartitionKey(), data, shard, record.getSequenceNumber(), ".\n"));
        }
        try {
            file.write(lines.toString().getBytes(StandardCharsets.UTF_8));
        } catch (IOException failed) {
            throw new UncheckedIOException(failed);
        }
        checkpoint(input.getCheckpointer());
    }

    @Override
    public void shutdown(ShutdownInput input) {
        if (input.getShutdownReason() == ShutdownReason.TERMINATE) checkpoint(input.getCheckpointer());
    }

    private void checkpoint(IRecordProcessorCheckpointer checkpointer) {
        try {
            checkpointer.checkpoint();
        } catch (ShutdownException lost) {
            System.err.println("another worker has " + shard);
        } catch (InvalidStateException | RuntimeException failed) {
            // The log of this KCL leaves the exception out.
            failed.printStackTrace();
            throw new IllegalStateException(failed);
        }
    }
}
