/**
 * Keeps a busy program from blocking the event loop. Awaiting a settled promise runs neither timers nor I/O, so during a
 * backlog no acknowledgement, heartbeat or record would be sent.
 *
 * Holds: while `isOver` is true, the event loop is running, and the slice is about to be renewed.
 */

import { performance } from "node:perf_hooks";
import { setImmediate } from "node:timers";
import { setImmediate as nextIteration, setTimeout as sleep } from "node:timers/promises";

const SLICE_MS = 10;
/** A message passes several queues on its way to the socket, and each takes an iteration of the event loop. */
const ITERATIONS_MIN = 3;
/** gRPC writes one message per iteration, and each shard has its own acknowledgement. */
const ITERATIONS_MAX = 100;
/** A call may need a new connection. The program waits for it for at most this share of the time that it has used. */
const WAIT_SHARE = 0.1;
const WAIT_MAX_MS = 500;

export class TimeSlice {
  readonly #isSending: () => boolean;
  readonly #onRenewed: () => void;
  /** Absent if the event loop has run since the last check. */
  #began: number | undefined;
  #renewing: Promise<void> | undefined;

  /** `isSending` returns whether messages are on their way that the next slice would delay. */
  constructor(isSending: () => boolean = () => false, onRenewed: () => void = () => undefined) {
    this.#isSending = isSending;
    this.#onRenewed = onRenewed;
  }

  /** Whether the program has to wait for `renewed` before it processes another record. */
  isOver(): boolean {
    if (this.#renewing !== undefined) return true;
    const now = performance.now();
    if (this.#began === undefined) {
      this.#began = now;
      setImmediate(() => (this.#began = undefined));
    }
    if (now - this.#began < SLICE_MS) return false;
    this.#renewing = this.#renew(now + Math.min((now - this.#began) * WAIT_SHARE, WAIT_MAX_MS));
    return true;
  }

  async renewed(): Promise<void> {
    await this.#renewing;
  }

  async #renew(deadline: number): Promise<void> {
    for (let count = 0; count < (this.#isSending() ? ITERATIONS_MAX : ITERATIONS_MIN); count += 1)
      await nextIteration();
    while (this.#isSending() && performance.now() < deadline) await sleep(1);
    this.#renewing = undefined;
    this.#onRenewed();
  }
}
