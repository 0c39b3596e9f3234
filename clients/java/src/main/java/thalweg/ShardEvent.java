package thalweg;

/**
 * A change of a worker's shards.
 *
 * @param kind what has happened
 * @param shard the number of the shard
 * @param token as {@link StreamRecord#token}
 */
public record ShardEvent(Kind kind, int shard, long token) {
    /** {@link #ASSIGNED} precedes the first record of a shard, and one of the others follows its last record. */
    public enum Kind {
        /** The worker has received the shard. */
        ASSIGNED,
        /** The shard is moving, or the worker is stopping. Acknowledgements still count. */
        REVOKED,
        /** The shard was split or merged. Its children wait for its acknowledgements. */
        ENDED,
        /** The worker no longer has the shard. Acknowledgements have no effect. */
        LOST
    }
}
