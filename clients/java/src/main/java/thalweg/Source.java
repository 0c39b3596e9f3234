package thalweg;

import java.time.Duration;
import java.util.List;
import java.util.Optional;

/**
 * Where the records of a worker come from: a consumer group or a queue. It shares the lock of the worker, which the
 * caller holds, except for {@link #timeLimit}, {@link #reject} and {@link #leave}.
 */
interface Source {
    /** Begins to call the cluster. */
    void start();

    /** Why the cluster has refused the worker for good, if it has. */
    Optional<ThalwegException> error();

    /** Notes that idle handlers wait for so many more records; or fewer, if the number is negative. */
    default void want(int more) {}

    Monitor monitor();

    /** The size of the records that the node does not count. */
    default long bufferedBytes() {
        return 0;
    }

    /** Lets a batch wait for so many records. */
    void setBatching(int records, Duration wait);

    /** Pauses or resumes these shards; without any, all. */
    void setPaused(int[] shards, boolean isPaused);

    /** Calls the program's listener if an event is due, without the lock. Returns whether one was. */
    default boolean notifyListener() {
        return false;
    }

    /** The next records for a handler. Empty if there are none. */
    List<StreamRecord> take(int max);

    /** How long a handler may take. */
    default Optional<Duration> timeLimit() {
        return Optional.empty();
    }

    /** Lets the records follow that have to wait for this one. */
    default void free(StreamRecord record) {}

    /** Whether there are records or events that are not handed out. */
    boolean hasWaiting();

    /** Gives back the records of a handler that has failed. Returns false if the worker has to stop instead. */
    default boolean reject(List<StreamRecord> records, Throwable cause) {
        return false;
    }

    /** Leaves only records to take without which one that is handed out would come again. */
    void stop();

    /** Ends the calls, when the cluster has saved the acknowledgements. Follows {@link #stop}. */
    void leave();
}
