package thalweg;

import java.time.Duration;
import java.util.Optional;

/**
 * A snapshot of a producer, worker or reader, for health checks and metrics.
 *
 * @param node the address of the node in use; empty while there is no connection
 * @param problem why records are waiting, such as a lost connection, a quota or a shard without a quorum, or the
 *     error that has stopped a worker
 * @param retries the attempts to call a node that have failed so far
 * @param records the records that were written or received so far
 * @param failures the records whose write or handler has failed so far
 * @param bufferedBytes the size of the records that are waiting for a result or an acknowledgement
 * @param lag the age of a group worker's oldest unacknowledged record, or how far a reader is behind the newest one
 */
public record Stats(
        Optional<String> node,
        Optional<String> problem,
        long retries,
        long records,
        long failures,
        long bufferedBytes,
        Duration lag) {}
