/** The number of records per batch: it shrinks after a timeout, and stays small until calls are quick again. */

/** A handler often finishes a batch that has timed out, so each timeout causes duplicates. Halving would need more. */
const SHRINK_DIVISOR = 4;
/** A call is quick if it takes at most a third of the time limit, so that twice as many records still leave a margin. */
const QUICK_DIVISOR = 3;

export class BatchLimit {
  records = Infinity;

  timedOut(count: number): void {
    if (count > 1) this.records = Math.max(1, Math.min(this.records, Math.floor(count / SHRINK_DIVISOR)));
  }

  succeeded(count: number, tookMs: number, limitMs: number): void {
    if (tookMs <= limitMs / QUICK_DIVISOR) this.records = Math.max(this.records, 2 * Math.min(count, this.records));
  }
}
