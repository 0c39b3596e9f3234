package thalweg;

import java.time.Duration;
import java.util.Iterator;
import java.util.Set;
import java.util.Spliterator;
import java.util.Spliterators;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;
import thalweg.proto.v1.FollowRequest;

/**
 * Reads a stream without a consumer group: nothing is acknowledged, and the cluster keeps no position.
 *
 * <pre>{@code
 * try (StreamReader reader = StreamReader.builder("orders").last(100).build()) {
 *     for (StreamRecord record : reader) {
 *         System.out.println(record.partitionKey() + " " + record.text());
 *     }
 * }
 * }</pre>
 *
 * <p>The records of one partition key come in the order in which they were written. If a connection breaks, the reader
 * goes on at another node, and no record is missing or comes twice. A slow loop slows the cluster down: at most some MiB
 * are read ahead.
 *
 * <p>Each loop begins anew. An interrupted thread ends the loop of a reader that follows; without that, the loop throws
 * an exception, since it has not read all records.
 */
public final class StreamReader implements Iterable<StreamRecord>, AutoCloseable {
    private final Cluster cluster;
    private final FollowRequest request;
    private final Duration timeout;
    private final Monitor monitor = new Monitor("reader");

    /** Those that have not ended. */
    private final Set<Reading> readings = ConcurrentHashMap.newKeySet();

    private volatile boolean isClosed;

    /**
     * A reader of all records that the stream has now, from the oldest on, in the cluster that the environment names.
     *
     * @param stream the name of the stream
     */
    public StreamReader(String stream) {
        this(Cluster.fromEnvironment(), builder(stream).request(), NodeCalls.DEFAULT_TIMEOUT);
    }

    /**
     * @param request the first one of each loop
     */
    StreamReader(Cluster cluster, FollowRequest request, Duration timeout) {
        this.cluster = cluster;
        this.request = request;
        this.timeout = timeout;
    }

    /**
     * A reader with other settings.
     *
     * @param stream the name of the stream
     * @return a builder
     */
    public static StreamReaderBuilder builder(String stream) {
        return new StreamReaderBuilder(stream);
    }

    /**
     * The records, from the beginning of the reading on.
     *
     * @return an iterator that waits for records
     */
    @Override
    public Iterator<StreamRecord> iterator() {
        Reading made = new Reading(cluster, request, timeout, monitor, readings::remove);
        readings.add(made);
        if (isClosed) {
            made.close();
        }
        return made;
    }

    /**
     * As {@link #iterator}.
     *
     * @return the records one after the other; closing it closes this reader
     */
    public Stream<StreamRecord> stream() {
        int characteristics = Spliterator.ORDERED | Spliterator.NONNULL;
        return StreamSupport.stream(Spliterators.spliteratorUnknownSize(iterator(), characteristics), false)
                .onClose(this::close);
    }

    /**
     * The current state, for health checks and metrics. May be called from any thread.
     *
     * @return a snapshot
     */
    public Stats stats() {
        return monitor.stats(0);
    }

    /**
     * Ends the calls to the cluster at once. May be called from any thread: the loop of a reader that follows ends, and
     * others throw an exception, since they have not read all records.
     */
    @Override
    public void close() {
        isClosed = true;
        readings.forEach(Reading::close);
    }
}
