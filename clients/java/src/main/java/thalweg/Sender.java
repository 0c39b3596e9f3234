package thalweg;

import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import thalweg.proto.v1.PutRequest;

/**
 * Sends the records of a producer in a thread of its own, by one PutStream call after the other.
 *
 * <pre>
 * send -&gt; Buffer, Outbox -&gt; requests  -&gt; PutCall, made again at another node when it breaks
 * futures &lt;- Results &lt;- Outbox &lt;- responses &lt;-
 * </pre>
 */
final class Sender implements Runnable {
    private static final Logger LOG = System.getLogger("thalweg");

    private final Cluster cluster;
    private final Route route;
    private final PutRequest header;
    private final Buffer buffer;

    /**
     * @param header what all requests have in common
     * @param buffer has the records
     */
    Sender(Cluster cluster, PutRequest header, Buffer buffer) {
        this.cluster = cluster;
        this.route = new Route(cluster);
        this.header = header;
        this.buffer = buffer;
    }

    /** Sends what is in the buffer, until there is nothing for long. */
    @Override
    public void run() {
        try {
            makeCalls();
        } catch (RuntimeException | Error thrown) {
            buffer.abort(Errors.create("INTERNAL", "the producer has failed: " + thrown, true, ""));
            throw thrown;
        }
    }

    /** Makes one call after the other, while there are records. */
    private void makeCalls() {
        List<Endpoint> nodes = cluster.shuffled();
        Backoff backoff = new Backoff();
        Optional<Long> refusedSince = Optional.empty();
        int unfit = 0;
        while (buffer.awaitRecords()) {
            Optional<ThalwegException> ended = makeCall(nodes.get(0));
            if (buffer.endCall(ended)) {
                backoff.reset();
                refusedSince = Optional.empty();
            }
            if (ended.isEmpty()) {
                continue;
            }
            ThalwegException error = ended.get();
            unfit = error.isOfTls ? unfit + 1 : 0;
            if (unfit == nodes.size() && buffer.isNew()) {
                buffer.fail(error);
                unfit = 0;
                continue;
            }
            boolean mayPass = Errors.isTransient(error) || error.isOfTls;
            if (!mayPass) {
                refusedSince = refusedSince.or(() -> Optional.of(System.nanoTime()));
                boolean isNew = System.nanoTime() - refusedSince.get() < Errors.MISSING_GRACE.toNanos();
                if (!isNew || !Errors.mayBeOutdated(error)) {
                    buffer.fail(error);
                    refusedSince = Optional.empty();
                    backoff.reset();
                    continue;
                }
            }
            Level level = mayPass ? Level.WARNING : Level.DEBUG;
            LOG.log(level, "the producer is reconnecting: {0}", error.getMessage());
            buffer.pause(error, backoff.nextMillis(error.retryAfterMillis));
            Collections.rotate(nodes, -1);
        }
    }

    /** Sends what there is, until the call breaks. Returns why, or nothing if it was idle or redirected. */
    private Optional<ThalwegException> makeCall(Endpoint node) {
        PutCall call = new PutCall(route, node, buffer, buffer.monitor);
        try {
            call.start();
            for (Optional<PutBatch> batch = buffer.next(call); batch.isPresent(); batch = buffer.next(call)) {
                call.send(batch.get().message(header, System.nanoTime()));
            }
            return call.error().flatMap(error -> route.failure(error, call.wasAccepted()));
        } finally {
            call.close();
        }
    }
}
