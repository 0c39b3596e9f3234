package thalweg;

import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import thalweg.proto.v1.CreateStreamResponse;
import thalweg.proto.v1.DeleteStreamRequest;
import thalweg.proto.v1.DeleteStreamResponse;
import thalweg.proto.v1.DescribeStreamRequest;
import thalweg.proto.v1.DescribeStreamResponse;
import thalweg.proto.v1.ListStreamsRequest;
import thalweg.proto.v1.ListStreamsResponse;
import thalweg.proto.v1.StreamServiceGrpc;
import thalweg.proto.v1.UpdateShardCountRequest;

/** Creates, describes, changes and deletes streams. */
public final class Streams {
    private static final int PAGE_SIZE = 1000;

    /** How far the clock of this machine may be from those of the nodes. */
    private static final Duration CLOCK_DIFFERENCE_MAX = Duration.ofMinutes(1);

    private final NodeCalls calls;

    /** The streams of the cluster that the environment names. */
    public Streams() {
        this(Cluster.fromEnvironment());
    }

    /**
     * The streams of a cluster. Each call may take 10 s.
     *
     * @param cluster the cluster
     */
    public Streams(Cluster cluster) {
        this(cluster, NodeCalls.DEFAULT_TIMEOUT);
    }

    /**
     * The streams of a cluster, with another limit.
     *
     * @param cluster the cluster
     * @param timeout how long each call may take
     */
    public Streams(Cluster cluster, Duration timeout) {
        this.calls = new NodeCalls(cluster, timeout);
    }

    /**
     * Creates a stream with one shard, and returns when it accepts records.
     *
     * @param name letters, digits, {@code _}, {@code -} and {@code .}
     * @return the stream
     * @throws AlreadyExistsException if there is a stream of this name
     */
    public StreamDescription create(String name) {
        return create(name, new StreamOptions());
    }

    /**
     * Creates a stream, and returns when it accepts records.
     *
     * @param name letters, digits, {@code _}, {@code -} and {@code .}
     * @param options its settings
     * @return the stream
     * @throws AlreadyExistsException if there is a stream of this name
     */
    public StreamDescription create(String name, StreamOptions options) {
        Instant began = Instant.now();
        try {
            CreateStreamResponse created = calls.call(StreamServiceGrpc.getCreateStreamMethod(), options.request(name));
            return StreamDescription.from(created.getStream());
        } catch (AlreadyExistsException exists) {
            if (!exists.perhapsApplied()) {
                throw exists;
            }
            // An earlier attempt of this call may have made the stream, and its answer was lost.
            StreamDescription existing;
            try {
                existing = describe(name);
            } catch (ThalwegException failure) {
                throw Errors.copy(failure, true);
            }
            if (existing.created().isAfter(began.minus(CLOCK_DIFFERENCE_MAX))) {
                return existing;
            }
            throw Errors.copy(exists, false);
        }
    }

    /**
     * Creates a stream if there is none of this name. The settings of an existing one do not change.
     *
     * @param name letters, digits, {@code _}, {@code -} and {@code .}
     * @param options its settings
     * @return the stream
     */
    public StreamDescription createIfMissing(String name, StreamOptions options) {
        try {
            return create(name, options);
        } catch (AlreadyExistsException exists) {
            return describe(name);
        }
    }

    /**
     * Describes a stream.
     *
     * @param name its name
     * @return the stream
     */
    public StreamDescription describe(String name) {
        DescribeStreamRequest request = DescribeStreamRequest.newBuilder().setName(name).build();
        DescribeStreamResponse described = calls.call(StreamServiceGrpc.getDescribeStreamMethod(), request);
        return StreamDescription.from(described.getStream());
    }

    /**
     * Lists all streams.
     *
     * @return the streams, ordered by name
     */
    public List<StreamDescription> list() {
        List<StreamDescription> streams = new ArrayList<>();
        String page = "";
        do {
            ListStreamsRequest request =
                    ListStreamsRequest.newBuilder().setPageSize(PAGE_SIZE).setPageToken(page).build();
            ListStreamsResponse listed = calls.call(StreamServiceGrpc.getListStreamsMethod(), request);
            listed.getStreamsList().stream().map(StreamDescription::from).forEach(streams::add);
            page = listed.getNextPageToken();
        } while (!page.isEmpty());
        return List.copyOf(streams);
    }

    /**
     * Starts to split and merge shards until the stream has a number of them, with hash key ranges of about equal size.
     * Writers and readers go on meanwhile.
     *
     * @param name the name of the stream
     * @param shards the number of open shards that it will have
     */
    public void setShards(String name, int shards) {
        UpdateShardCountRequest request =
                UpdateShardCountRequest.newBuilder().setName(name).setTargetShardCount(Math.max(0, shards)).build();
        calls.call(StreamServiceGrpc.getUpdateShardCountMethod(), request);
    }

    /**
     * Deletes a stream and its data. Refused while enhanced fan-out consumers are registered with it.
     *
     * @param name the name of the stream
     */
    public void delete(String name) {
        DeleteStreamRequest request = DeleteStreamRequest.newBuilder().setName(name).build();
        calls.call(
                StreamServiceGrpc.getDeleteStreamMethod(),
                request,
                error ->
                        error instanceof StreamNotFoundException
                                ? Optional.of(DeleteStreamResponse.getDefaultInstance())
                                : Optional.empty());
    }
}
