/** The number of records per batch: it shrinks after a timeout, and stays small until calls are quick again. */

/** A handler often finishes a batch that has timed out, so each timeout causes duplicates. Halving would need more. */
const SHRINK_DIVISOR = 4;
/** A call is quick if it takes at most a third of the time limit, so that twice as many records still leave a margin. */
const QUICK_DIVISOR = 3;
/** A limit that is unchanged for this long grows after a slow call too. Some handlers are always slow. */
const RETEST_AFTER_MS = 3_600_000;

export class BatchLimit {
  records = Infinity;
  #changedAt = 0;

  timedOut(count: number, now: number): void {
    if (count > 1) this.#set(Math.max(1, Math.min(this.records, Math.floor(count / SHRINK_DIVISOR))), now);
  }

  succeeded(count: number, tookMs: number, limitMs: number, now: number): void {
    const allowedMs = now - this.#changedAt >= RETEST_AFTER_MS ? limitMs : limitMs / QUICK_DIVISOR;
    if (tookMs <= allowedMs) this.#set(Math.max(this.records, 2 * Math.min(count, this.records)), now);
  }

  #set(records: number, now: number): void {
    if (records !== this.records) this.#changedAt = now;
    this.records = records;
  }
}
