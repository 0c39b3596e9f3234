package thalweg;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.time.Duration;
import java.util.Objects;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.locks.ReentrantLock;
import thalweg.proto.v1.CreateQueueRequest;
import thalweg.proto.v1.Join;
import thalweg.proto.v1.QueueSettings;

/** Settings of a {@link Worker}. */
public final class WorkerBuilder {
    /** A name may have 128 bytes. The rest is for numbers. */
    private static final int HOST_CHARACTERS_MAX = 80;

    private static final int RECEIVES_MAX = 1_000;

    private final Join.Builder join;
    private final QueueSettings.Builder queueSettings = QueueSettings.newBuilder();
    private boolean isQueue;
    private Optional<Duration> timeLimit = Optional.empty();
    private Optional<Cluster> cluster = Optional.empty();
    private boolean stopsOnShutdown = true;

    Duration connectTimeout = Duration.ofSeconds(10);
    Optional<Worker.Handler<ShardEvent, ?>> onShard = Optional.empty();
    boolean isByKey;
    boolean autoAck = true;
    int threads = 1;

    WorkerBuilder(String stream, String group) {
        join = Join.newBuilder().setStreamName(stream).setGroup(group).setMaxUnackedBytes(8 << 20);
        join.setAcceptsLargeHeaders(true);
        join.setHeartbeats(true);
        join.setFlushes(true);
    }

    /**
     * The cluster.
     *
     * @param cluster by default the one that the environment names
     * @return this builder
     */
    public WorkerBuilder cluster(Cluster cluster) {
        this.cluster = Optional.of(cluster);
        return this;
    }

    /**
     * The worker's name. If a worker keeps it when it restarts, it gets its shards back.
     *
     * @param member unique in the group; by default a new one for each worker: the name of the host, the number of the
     *     process, and a random part
     * @return this builder
     */
    public WorkerBuilder member(String member) {
        join.setMember(member);
        return this;
    }

    /**
     * How many threads call the handler of {@code run}.
     *
     * @param threads by default 1, which is the one that calls {@code run}
     * @return this builder
     */
    public WorkerBuilder threads(int threads) {
        if (threads < 1) {
            throw new IllegalArgumentException("`threads` must be at least 1");
        }
        this.threads = threads;
        return this;
    }

    /**
     * Whether threads may handle several partition keys of a shard at the same time, each in order. Then more threads
     * than shards are of use, and {@link Worker#stop} may take longer.
     *
     * @param concurrentKeys by default false: the records of a shard are handled one after the other
     * @return this builder
     */
    public WorkerBuilder concurrentKeys(boolean concurrentKeys) {
        this.isByKey = concurrentKeys;
        return this;
    }

    /**
     * Whether a record counts as handled when the loop goes on or the handler returns.
     *
     * @param autoAck by default true; otherwise the program calls {@link StreamRecord#ack}
     * @return this builder
     */
    public WorkerBuilder autoAck(boolean autoAck) {
        this.autoAck = autoAck;
        return this;
    }

    /**
     * Most bytes of records that are delivered and not acknowledged. It bounds the memory, and the records that come
     * twice after a failure.
     *
     * @param bytes by default 8 MiB
     * @return this builder
     */
    public WorkerBuilder maxUnackedBytes(long bytes) {
        if (bytes < 1) {
            throw new IllegalArgumentException("`maxUnackedBytes` must be at least 1");
        }
        join.setMaxUnackedBytes(bytes);
        return this;
    }

    /**
     * Most shards that the worker gets.
     *
     * @param shards by default 0: no limit
     * @return this builder
     */
    public WorkerBuilder maxShards(int shards) {
        if (shards < 0) {
            throw new IllegalArgumentException("`maxShards` must be at least 0");
        }
        join.setMaxShards(shards);
        return this;
    }

    /**
     * Whether records in which the Kinesis Producer Library has packed others come as they are in the stream.
     *
     * @param areWhole by default false: the packed ones come
     * @return this builder
     */
    public WorkerBuilder wholeRecords(boolean areWhole) {
        join.setWholeRecords(areWhole);
        return this;
    }

    /**
     * When a new worker gives up that reaches no node. Once it has reached one, it connects again for as long as it
     * takes.
     *
     * @param timeout by default 10 s
     * @return this builder
     */
    public WorkerBuilder connectTimeout(Duration timeout) {
        this.connectTimeout = Objects.requireNonNull(timeout);
        return this;
    }

    /**
     * Whether the end of the process, such as by SIGTERM, stops the worker, and waits for its handlers: without limit
     * after a signal, and for up to 25 s after {@code System.exit}.
     *
     * @param stops by default true
     * @return this builder
     */
    public WorkerBuilder stopOnShutdown(boolean stops) {
        this.stopsOnShutdown = stops;
        return this;
    }

    /**
     * Whether the name of the group is that of a queue, where any worker gets any record. The worker creates it if it
     * is missing. {@link #member}, {@link #concurrentKeys} and {@link #maxShards} have no meaning then.
     *
     * @param isQueue by default false
     * @return this builder
     */
    public WorkerBuilder queue(boolean isQueue) {
        this.isQueue = isQueue;
        return this;
    }

    /**
     * When the records of a queue come again if their worker has died. A worker that lives extends it.
     *
     * @param visibility from 1 s to 12 hours; by default that of the queue, which is 30 s for a new one
     * @return this builder
     */
    public WorkerBuilder visibility(Duration visibility) {
        if (visibility.compareTo(QueueState.VISIBILITY_MIN) < 0 || visibility.compareTo(Held.HIDDEN_MAX) > 0) {
            throw new IllegalArgumentException("`visibility` is " + visibility + ", but must be from 1 s to 12 hours");
        }
        queueSettings.setVisibilityMs(visibility.toMillis());
        return this;
    }

    /**
     * After how many receives a record of a new queue becomes a dead letter.
     *
     * @param receives at most 1,000, or 0 for never; by default 6
     * @return this builder
     */
    public WorkerBuilder maxReceives(int receives) {
        if (receives < 0 || receives > RECEIVES_MAX) {
            throw new IllegalArgumentException("`maxReceives` must be from 0 to " + RECEIVES_MAX);
        }
        queueSettings.setMaxReceives(receives);
        return this;
    }

    /**
     * When a job of a queue fails, and its handler is interrupted. With a limit, the handler is called in another
     * thread. If it ignores the interrupt, it runs on there without effect on the job.
     *
     * @param limit from 1 ms to 12 hours; by default that of the queue, if it has one
     * @return this builder
     */
    public WorkerBuilder timeLimit(Duration limit) {
        if (limit.compareTo(Held.HIDDEN_MAX) > 0 || limit.toMillis() < 1) {
            throw new IllegalArgumentException("`timeLimit` is " + limit + ", but must be from 1 ms to 12 hours");
        }
        timeLimit = Optional.of(limit);
        return this;
    }

    /**
     * Gets an event before the first and after the last record of each shard. A program that collects records has to
     * acknowledge them when their shard is revoked or has ended.
     *
     * @param listener called by the threads of the handler, one event at a time, and never while the handler has a
     *     record of that shard. An exception stops the worker, in a {@code CompletionException} if it is checked
     * @return this builder
     */
    public WorkerBuilder onShard(Worker.Handler<ShardEvent, ?> listener) {
        this.onShard = Optional.of(listener);
        return this;
    }

    /**
     * Makes the worker; calls no node.
     *
     * @return the worker
     * @throws IllegalArgumentException if a setting has no meaning for a queue, or for a consumer group
     */
    public Worker build() {
        return new Worker(this);
    }

    Deliveries deliveries() {
        Cluster target = cluster.orElseGet(Cluster::fromEnvironment);
        return new Deliveries(
                (lock, wake) -> isQueue ? queueSource(target, lock, wake) : groupSource(target, lock, wake),
                stopsOnShutdown);
    }

    private Source groupSource(Cluster target, ReentrantLock lock, Runnable wake) {
        if (queueSettings.hasVisibilityMs() || queueSettings.hasMaxReceives() || timeLimit.isPresent()) {
            throw new IllegalArgumentException(
                    "`visibility`, `maxReceives` and `timeLimit` apply only to queues: add `queue(true)`");
        }
        return new GroupSource(target, this, lock, wake);
    }

    private Source queueSource(Cluster target, ReentrantLock lock, Runnable wake) {
        refuseForQueue("member", !join.getMember().isEmpty());
        refuseForQueue("concurrentKeys", isByKey);
        refuseForQueue("onShard", onShard.isPresent());
        refuseForQueue("maxShards", join.getMaxShards() != 0);
        CreateQueueRequest creation =
                CreateQueueRequest.newBuilder()
                        .setQueue(join.getGroup())
                        .setStreamName(join.getStreamName())
                        .setSettings(queueSettings)
                        .setIfMissing(true)
                        .build();
        QueueState state = new QueueState(new Held(join.getMaxUnackedBytes()), timeLimit, lock, wake);
        return new QueueSource(target, creation, join.getWholeRecords(), connectTimeout, state);
    }

    static void refuseForQueue(String name, boolean isGiven) {
        if (isGiven) {
            throw new IllegalArgumentException(
                    "`" + name + "` cannot be used with `queue(true)`, because a queue delivers any record to any "
                            + "worker: remove it");
        }
    }

    /** The first message of each call of a new worker. */
    Join join() {
        return join.getMember().isEmpty()
                ? join.clone().setMember(unusedName()).setOneProcess(true).build()
                : join.build();
    }

    /** The host and the process are not enough: containers may share the name of their host, and all be process 1. */
    private static String unusedName() {
        String host;
        try {
            host = InetAddress.getLocalHost().getHostName();
        } catch (UnknownHostException unnamed) {
            host = "java";
        }
        String shortHost = host.substring(0, Math.min(host.length(), HOST_CHARACTERS_MAX));
        String random = UUID.randomUUID().toString().substring(0, 8);
        return shortHost + "-" + ProcessHandle.current().pid() + "-" + random;
    }
}
