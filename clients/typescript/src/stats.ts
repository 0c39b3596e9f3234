/** A snapshot of a producer, worker or reader, for health checks and metrics. */
export interface Stats {
  /** The address of the node in use, while a call is open. */
  node: string | undefined;
  /**
   * Why records are waiting, such as a lost connection, a quota or a shard without a quorum, or the error that has stopped
   * a worker.
   */
  problem: string | undefined;
  /** The attempts to call a node that have failed so far. */
  retries: number;
  /** The records that were written or received so far. */
  records: number;
  /** The records whose write or handler has failed so far. */
  failures: number;
  /** The size of the records that are waiting for a result, an acknowledgement or the loop. */
  bufferedBytes: number;
  /** The age of a group worker's oldest unacknowledged record, or how far a reader is behind the newest one. */
  lagMs: number;
}
