package thalweg;

import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Collections;
import java.util.HashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.NoSuchElementException;
import java.util.Optional;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import thalweg.proto.v1.FollowPosition;
import thalweg.proto.v1.FollowRequest;
import thalweg.proto.v1.FollowResponse;
import thalweg.proto.v1.WorkRecord;

/**
 * One pass over the records of a {@link StreamReader}, by one Follow call after the other.
 *
 * <p>Holds: a call continues exactly after the last response of the earlier ones. Unless the reading follows, it ends at
 * the latest when no node has brought it forward for the timeout.
 */
final class Reading implements Iterator<StreamRecord> {
    private static final Logger LOG = System.getLogger("thalweg");

    private final Cluster cluster;
    private final Route route;
    private final Monitor monitor;
    private final List<Endpoint> nodes;
    private final Duration timeout;
    private final Consumer<Reading> onEnd;

    /** The next request, but for the positions. */
    private final FollowRequest.Builder request;

    /** How far each shard is read. */
    private final Map<Integer, FollowPosition> positions = new HashMap<>();

    /** Open until the program closes the reader, which also ends a pause. */
    private final CountDownLatch closing = new CountDownLatch(1);

    private volatile Optional<ReadCall> call = Optional.empty();
    private long callBegan;

    /** Whether the present call has not answered yet. */
    private boolean isFirst;

    /** Whether the present call has brought the reading forward. */
    private boolean hasAdvanced;

    private Iterator<StreamRecord> page = Collections.emptyIterator();
    private boolean hasEnded;

    /** How long an answer has been due that goes on. The time in which the program handles records does not count. */
    private Stopwatch waited = new Stopwatch();

    private final Backoff backoff = new Backoff();
    private Optional<Long> refusedSince = Optional.empty();
    private Optional<ThalwegException> cause = Optional.empty();
    private int unfit;

    /**
     * @param onEnd runs when no call is open any more
     */
    Reading(Cluster cluster, FollowRequest first, Duration timeout, Monitor monitor, Consumer<Reading> onEnd) {
        this.monitor = monitor;
        this.cluster = cluster;
        this.route = new Route(cluster);
        this.nodes = cluster.shuffled();
        this.request = first.toBuilder();
        this.timeout = timeout;
        this.onEnd = onEnd;
    }

    @Override
    public boolean hasNext() {
        try {
            if (!page.hasNext()) {
                waited = new Stopwatch();
            }
            while (!page.hasNext() && !hasEnded && !isClosed()) {
                receive();
            }
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            return endEarly("the thread was interrupted");
        } catch (RuntimeException | Error thrown) {
            end();
            throw thrown;
        }
        return isClosed() ? endEarly("the reader was closed") : page.hasNext();
    }

    @Override
    public StreamRecord next() {
        if (!hasNext()) {
            throw new NoSuchElementException("there are no more records");
        }
        return page.next();
    }

    /** Ends the reading at once. May be called from any thread. */
    void close() {
        closing.countDown();
        call.ifPresent(ReadCall::cancel);
        onEnd.accept(this);
    }

    private boolean isClosed() {
        return closing.getCount() == 0;
    }

    /** Only a reading that follows has got all that it should. */
    private boolean endEarly(String why) {
        boolean isWhole = hasEnded || follows();
        end();
        if (!isWhole) {
            throw Errors.local("TIMEOUT", why + " before all records were read");
        }
        return false;
    }

    private void end() {
        hasEnded = true;
        page = Collections.emptyIterator();
        endCall();
        onEnd.accept(this);
    }

    private boolean follows() {
        return !request.hasEnd();
    }

    /** Whether the records to read are determined. */
    private boolean hasBegun() {
        return request.getStreamId() != 0;
    }

    /** Whether the reading ends if no node answers. */
    private boolean isLimited() {
        return !follows() || !hasBegun();
    }

    private Duration left() {
        return waited.left(timeout);
    }

    /** Waits for the next event of a call. */
    private ReadCall.Event await(ReadCall current) throws InterruptedException {
        Duration left = isLimited() ? left() : timeout;
        Duration half = timeout.dividedBy(2);
        // A node that hangs leaves time for the next one, if there is one.
        boolean isShared = nodes.size() > 1 && left.compareTo(half) > 0;
        Optional<ReadCall.Event> event = current.poll(isShared ? left.minus(half) : left);
        if (event.isEmpty() && current.isConnected()) {
            if (follows()) {
                // Records may come much later, and the connection itself notices a node that hangs.
                return current.take();
            }
            if (isFirst && isShared) {
                // A busy node needs time to begin.
                event = current.poll(left());
            }
        }
        return event.orElseGet(current::silence);
    }

    /** Waits for the next response. Makes a call if there is none. */
    private void receive() throws InterruptedException {
        ReadCall current = call.orElseGet(this::makeCall);
        ReadCall.Event event = await(current);
        Optional<ThalwegException> failure =
                event.response().isPresent() ? note(event.response().get()) : event.error();
        if (event.response().isPresent() && failure.isEmpty()) {
            return;
        }
        endCall();
        if (failure.isEmpty() && hasBegun() && (!follows() || request.hasShard())) {
            end();
        } else if (!isClosed()) {
            String ended = "the node at " + nodes.get(0) + " ended the call";
            failure = route.failure(failure.orElseGet(() -> Errors.local("UNAVAILABLE", ended)), !isFirst);
            if (failure.isPresent()) {
                prepareNext(failure.get());
            }
        }
    }

    private ReadCall makeCall() {
        callBegan = System.nanoTime();
        hasAdvanced = false;
        isFirst = true;
        FollowRequest next = request.clone().addAllPositions(positions.values()).build();
        ReadCall made = new ReadCall(route, nodes.get(0), next, monitor);
        call = Optional.of(made);
        if (isClosed()) {
            made.cancel();
        }
        return made;
    }

    private void endCall() {
        call.ifPresent(ReadCall::cancel);
        call = Optional.empty();
    }

    /** Takes the records of a response. Returns why the call is of no use, if so. */
    private Optional<ThalwegException> note(FollowResponse response) {
        if (isFirst && !follows()) {
            if (response.getEndsCount() == 0) {
                String form = "the node at %s does not support reading up to an end position: upgrade all nodes";
                ThalwegException older = Errors.local("INVALID_ARGUMENT", form.formatted(nodes.get(0)));
                older.isOfOldNode = true;
                return Optional.of(older);
            }
            if (request.getEnd().getPositionsCount() == 0) {
                request.getEndBuilder().addAllPositions(response.getEndsList());
            }
        }
        isFirst = false;
        request.setStreamId(response.getStreamId());
        boolean advances = response.getRecordsCount() > 0;
        for (FollowPosition position : response.getPositionsList()) {
            advances |= !position.equals(positions.put(position.getShard(), position));
        }
        if (advances) {
            hasAdvanced = true;
            waited = new Stopwatch();
        }
        page = records(response);
        return Optional.empty();
    }

    private static Iterator<StreamRecord> records(FollowResponse response) {
        if (response.getRecordsCount() == 0) {
            return Collections.emptyIterator();
        }
        Lease none = new Lease(null, 0, response.getPositions(0).getShard(), 0);
        WorkRecord last = response.getRecords(response.getRecordsCount() - 1);
        long behind = response.getMillisBehindLatest();
        return response.getRecordsList().stream()
                .map(record -> new StreamRecord(none, record, Session.millisBehindLatest(behind, record, last)))
                .iterator();
    }

    /** Goes to the next node after a pause, or throws why no further call is of use. */
    private void prepareNext(ThalwegException error) throws InterruptedException {
        if (hasAdvanced || (hasBegun() && System.nanoTime() - callBegan >= Backoff.MAX.toNanos())) {
            // The call has worked. Others have only been refused later.
            backoff.reset();
            refusedSince = Optional.empty();
            cause = Optional.empty();
        }
        monitor.failed(error);
        unfit = error.isOfTls ? unfit + 1 : 0;
        boolean mayPass = Errors.isTransient(error) || error.isOfTls;
        long now = System.nanoTime();
        if (!mayPass) {
            refusedSince = refusedSince.or(() -> Optional.of(now));
        }
        boolean isOutdated =
                Errors.mayBeOutdated(error) && now - refusedSince.orElse(now) < Errors.MISSING_GRACE.toNanos();
        if ((!mayPass && !isOutdated) || (!hasBegun() && unfit == nodes.size())) {
            throw Errors.copy(error, false);
        }
        cause = Optional.of(Errors.clearest(cause, error));
        // A refusal is either outdated, or thrown soon.
        LOG.log(mayPass ? Level.WARNING : Level.DEBUG, "the reader is reconnecting: {0}", error.getMessage());
        Collections.rotate(nodes, -1);
        long pause = backoff.nextMillis(error.retryAfterMillis);
        closing.await(isLimited() ? Math.min(pause, left().toMillis()) : pause, TimeUnit.MILLISECONDS);
        if (isLimited() && left().toMillis() <= 0 && !isClosed()) {
            if (Errors.mayBeOutdated(cause.get())) {
                throw Errors.copy(cause.get(), false);
            }
            throw Errors.unavailable(cluster, cause.get(), timeout, false);
        }
    }
}
