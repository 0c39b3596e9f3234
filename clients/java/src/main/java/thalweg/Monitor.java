package thalweg;

import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Optional;
import thalweg.proto.v1.FollowResponse;
import thalweg.proto.v1.Heartbeat;
import thalweg.proto.v1.PutResponse;
import thalweg.proto.v1.ReceiveResponse;
import thalweg.proto.v1.WorkResponse;

/** Collects the statistics of a producer, worker or reader, and logs the problems that nodes report. */
final class Monitor {
    /** For this long, a problem explains timeouts. It outlasts the move to another node, which has to notice it. */
    private static final Duration EXPLAINS_FOR = Duration.ofSeconds(15);

    /** A new call needs seconds to notice a problem again. The last one is shown this long, or until records move. */
    private static final Duration CARRIES_FOR = Duration.ofSeconds(10);

    private record Carried(String problem, long records, long at) {}

    private static final Logger LOG = System.getLogger("thalweg");

    private final String subject;
    private Optional<String> node = Optional.empty();
    private Optional<String> failure = Optional.empty();
    private Optional<String> fatal = Optional.empty();
    private Heartbeat heartbeat = Heartbeat.getDefaultInstance();
    private Optional<String> explanation = Optional.empty();
    private Optional<Carried> carried = Optional.empty();
    private long explainedAt;
    private long retries;
    private long records;
    private long failures;

    /**
     * @param subject names the client in the log
     */
    Monitor(String subject) {
        this.subject = subject;
    }

    /** Notes a response of any call. Returns whether it is a heartbeat. */
    synchronized boolean received(String peer, Object message) {
        node = Optional.of(peer);
        failure = Optional.empty();
        if (message instanceof WorkResponse work) {
            records += work.getBatch().getRecordsCount();
            return work.hasHeartbeat() && note(work.getHeartbeat());
        }
        if (message instanceof FollowResponse follow) {
            records += follow.getRecordsCount();
            return follow.hasHeartbeat() && note(follow.getHeartbeat());
        }
        if (message instanceof ReceiveResponse receive) {
            receive.getRecordsList().forEach(received -> records += received.getRecordsCount());
            note(heartbeat.toBuilder().setProblem(receive.getProblem()).build());
        }
        return message instanceof PutResponse put && put.hasHeartbeat() && note(put.getHeartbeat());
    }

    private boolean note(Heartbeat next) {
        boolean isChange = !next.getProblem().equals(heartbeat.getProblem());
        heartbeat = next;
        if (!next.getProblem().isEmpty()) {
            explanation = Optional.of("the node reported: " + next.getProblem());
            explainedAt = System.nanoTime();
            if (isChange) {
                LOG.log(Level.WARNING, "the {0} is waiting: {1}", subject, next.getProblem());
            }
        } else if (isChange) {
            LOG.log(Level.INFO, "the {0} is no longer waiting", subject);
        }
        return true;
    }

    synchronized void disconnected() {
        if (!heartbeat.getProblem().isEmpty()) {
            carried = Optional.of(new Carried(heartbeat.getProblem(), records, System.nanoTime()));
        }
        node = Optional.empty();
        heartbeat = Heartbeat.newBuilder().setLagMs(heartbeat.getLagMs()).build();
    }

    /** Notes why a call has ended. */
    synchronized void failed(ThalwegException error) {
        if (error.isPlanned) {
            return;
        }
        failure = Optional.of(error.getMessage());
        retries++;
    }

    /** Notes why a worker has stopped although it was not asked to. The first cause stays. */
    synchronized void died(Object cause) {
        fatal = fatal.or(() -> Optional.of("the worker has stopped: " + cause));
    }

    synchronized void count(long written, long failed) {
        records += written;
        failures += failed;
    }

    /** The probable cause of a timeout. */
    synchronized Optional<String> explanation() {
        return explanation.filter(text -> System.nanoTime() - explainedAt < EXPLAINS_FOR.toNanos());
    }

    /** What to append to the message of a {@code close} that has timed out. */
    synchronized String cause() {
        return failure.map(text -> ": " + text).orElse("") + explanation().map(text -> "; " + text).orElse("");
    }

    /** The node counts the buffered bytes of a group's worker. */
    synchronized Stats stats(long bufferedBytes) {
        Optional<String> reported = Optional.of(heartbeat.getProblem()).filter(text -> !text.isEmpty());
        long bytes = bufferedBytes + heartbeat.getUnackedBytes();
        Duration lag = Duration.ofMillis(heartbeat.getLagMs());
        Optional<String> problem = fatal.or(() -> failure).or(() -> reported).or(this::carried);
        return new Stats(node, problem, retries, records, failures, bytes, lag);
    }

    private Optional<String> carried() {
        return carried.filter(last -> node.isPresent() && last.records() == records)
                .filter(last -> System.nanoTime() - last.at() < CARRIES_FOR.toNanos())
                .map(Carried::problem);
    }
}
