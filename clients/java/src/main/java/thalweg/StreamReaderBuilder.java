package thalweg;

import java.time.Duration;
import java.time.Instant;
import java.util.Optional;
import java.util.OptionalInt;
import thalweg.proto.v1.FollowEnd;
import thalweg.proto.v1.FollowRequest;

/** Settings of a {@link StreamReader}. */
public final class StreamReaderBuilder {
    private static final int LAST_MAX = 100_000;

    private final FollowRequest.Builder request;
    private Optional<Cluster> cluster = Optional.empty();
    private Optional<Instant> start = Optional.empty();
    private Optional<Instant> end = Optional.empty();
    private OptionalInt last = OptionalInt.empty();
    private boolean follows;
    private Duration timeout = NodeCalls.DEFAULT_TIMEOUT;

    StreamReaderBuilder(String stream) {
        request = FollowRequest.newBuilder().setStreamName(stream);
    }

    /**
     * The cluster.
     *
     * @param cluster by default the one that the environment names
     * @return this builder
     */
    public StreamReaderBuilder cluster(Cluster cluster) {
        this.cluster = Optional.of(cluster);
        return this;
    }

    /**
     * Leaves out the records that arrived before a time.
     *
     * @param start by default, the reader begins with the oldest record or, if it follows, with the new ones
     * @return this builder
     */
    public StreamReaderBuilder start(Instant start) {
        this.start = Optional.of(start);
        return this;
    }

    /**
     * Leaves out the records that arrived at a time or later.
     *
     * @param end not in the future; by default, the reader ends after the newest record of now
     * @return this builder
     */
    public StreamReaderBuilder end(Instant end) {
        this.end = Optional.of(end);
        return this;
    }

    /**
     * Begins with the newest records, in place of a start.
     *
     * @param records their number, from 1 to 100,000
     * @return this builder
     */
    public StreamReaderBuilder last(int records) {
        if (records < 1 || records > LAST_MAX) {
            throw new IllegalArgumentException(
                    "`last` is %d, but must be 1 to %d: use `start` for more records".formatted(records, LAST_MAX));
        }
        this.last = OptionalInt.of(records);
        return this;
    }

    /**
     * Whether to go on with new records until the reader is closed.
     *
     * @param follows by default false
     * @return this builder
     */
    public StreamReaderBuilder follow(boolean follows) {
        this.follows = follows;
        return this;
    }

    /**
     * Reads one shard only. A reader that follows also ends after the last record of a shard that was split or merged.
     *
     * @param shard its number; by default, all shards are read
     * @return this builder
     */
    public StreamReaderBuilder shard(int shard) {
        if (shard < 0) {
            throw new IllegalArgumentException("`shard` must be at least 0");
        }
        request.setShard(shard);
        return this;
    }

    /**
     * Whether records in which the Kinesis Producer Library has packed others come as they are in the stream.
     *
     * @param areWhole by default false: the packed ones come
     * @return this builder
     */
    public StreamReaderBuilder wholeRecords(boolean areWhole) {
        request.setWholeRecords(areWhole);
        return this;
    }

    /**
     * When the reader gives up if no node answers, counted from the last answer. One that follows and has begun connects
     * again for as long as it takes.
     *
     * @param timeout by default 10 s
     * @return this builder
     */
    public StreamReaderBuilder timeout(Duration timeout) {
        if (timeout.isNegative() || timeout.isZero()) {
            throw new IllegalArgumentException("the timeout must be above 0");
        }
        this.timeout = timeout;
        return this;
    }

    /**
     * Makes the reader; calls no node.
     *
     * @return the reader
     * @throws IllegalArgumentException if settings contradict each other
     */
    public StreamReader build() {
        if (last.isPresent() && start.isPresent()) {
            throw new IllegalArgumentException("`last` and `start` both set the start position: use only one of them");
        }
        if (follows && end.isPresent()) {
            throw new IllegalArgumentException(
                    "`follow` reads indefinitely and cannot be combined with `end`: use only one of them");
        }
        if (start.isPresent() && end.isPresent() && end.get().isBefore(start.get())) {
            throw new IllegalArgumentException(
                    "`end` (%s) is before `start` (%s): swap them".formatted(end.get(), start.get()));
        }
        return new StreamReader(cluster.orElseGet(Cluster::fromEnvironment), request(), timeout);
    }

    /** The first request of a loop. */
    FollowRequest request() {
        FollowRequest.Builder made = request.clone();
        last.ifPresent(made::setLast);
        // A node of an earlier version does not know `last`, and must not send everything.
        Start otherwise = follows || last.isPresent() ? Start.LATEST : Start.TRIM_HORIZON;
        made.setStart(start.map(Start::at).orElse(otherwise).message());
        made.setExactStart(start.filter(Instant.now()::isBefore).isPresent());
        if (!follows) {
            FollowEnd.Builder at = FollowEnd.newBuilder();
            end.ifPresentOrElse(
                    time -> at.setAtTimestampMs(Math.max(0, time.toEpochMilli())), () -> at.setNow(true));
            made.setEnd(at);
        }
        return made.build();
    }
}
