/** A change of a worker's shards. */
export interface ShardEvent {
  /**
   * `revoked`: the shard is moving, or the worker is stopping. `ended`: it was split or merged, and its children wait for
   * its acknowledgements. `lost`: the worker no longer has it, and acknowledgements have no effect.
   */
  kind: "assigned" | "revoked" | "ended" | "lost";
  shard: number;
  /** That of the shard's records. */
  token: bigint;
}
