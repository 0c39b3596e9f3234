package thalweg;

import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletionException;
import java.util.concurrent.locks.ReentrantLock;

/** The records of the shards that a worker has in its consumer group. */
final class GroupSource implements Source {
    private final ReentrantLock lock;
    private final Runnable wake;
    private final Lanes lanes;
    private final Shards shards;
    private final Optional<Worker.Handler<ShardEvent, ?>> listener;
    private final Membership membership;

    /** That of the present call. */
    private Optional<Session> session = Optional.empty();

    private boolean isStopping;

    /**
     * @param wake lets the handlers look for records again
     */
    GroupSource(Cluster cluster, WorkerBuilder settings, ReentrantLock lock, Runnable wake) {
        this.lock = lock;
        this.wake = wake;
        this.lanes = new Lanes(settings.isByKey);
        this.listener = settings.onShard;
        this.shards = new Shards(listener.isPresent());
        this.membership = new Membership(cluster, settings.join(), settings.connectTimeout, this::newSession, wake);
    }

    @Override
    public void start() {
        membership.start();
    }

    @Override
    public Optional<ThalwegException> error() {
        return membership.error();
    }

    @Override
    public List<StreamRecord> take(int max) {
        List<StreamRecord> taken = lanes.take(max);
        if (!taken.isEmpty()) {
            shards.countHandlers(taken.get(0).shard(), 1);
            shards.beginCall(lanes.id(taken.get(0)));
        }
        return taken;
    }

    @Override
    public Monitor monitor() {
        return membership.monitor;
    }

    @Override
    public void setBatching(int records, Duration wait) {
        shards.batchRecords = records;
        shards.batchWaitNanos = wait.toNanos();
    }

    @Override
    public void setPaused(int[] numbers, boolean isPaused) {
        shards.setPaused(numbers, isPaused);
        session.ifPresent(Session::applyPauses);
    }

    @Override
    public boolean notifyListener() {
        Optional<ShardEvent> event = shards.beginEvent();
        if (event.isEmpty()) {
            return false;
        }
        lock.unlock();
        try {
            listener.orElseThrow().handle(event.get());
            return true;
        } catch (RuntimeException unchecked) {
            throw unchecked;
        } catch (Exception checked) {
            throw new CompletionException(checked);
        } finally {
            lock.lock();
            shards.endEvent();
            wake.run();
        }
    }

    @Override
    public void free(StreamRecord record) {
        shards.countHandlers(record.shard(), -1);
        shards.endCall(lanes.id(record));
        lanes.free(record);
    }

    @Override
    public boolean hasWaiting() {
        return shards.hasEvents() || session.map(Session::hasWaiting).orElse(false);
    }

    @Override
    public void stop() {
        isStopping = true;
        session.ifPresent(Session::stop);
    }

    @Override
    public void leave() {
        membership.leave();
    }

    private Session newSession() {
        lock.lock();
        try {
            Session made = new Session(lock, lanes, shards, wake);
            session = Optional.of(made);
            if (isStopping) {
                made.stop();
            }
            return made;
        } finally {
            lock.unlock();
        }
    }
}
