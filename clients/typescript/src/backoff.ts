/** Pauses between attempts: twice as long each time, and partly random, so that clients do not return together. */

const PAUSE_MIN_MS = 100;
/** The longest pause. A call that has lasted longer was successful, and the next pause is short again. */
export const PAUSE_MAX_MS = 5_000;

export class Backoff {
  #pauseMs = PAUSE_MIN_MS;

  /** The next pause, or the longer delay that a node has asked for. */
  next(retryAfterMs: number): number {
    const pause = this.#pauseMs * (0.5 + Math.random() / 2);
    this.#pauseMs = Math.min(this.#pauseMs * 2, PAUSE_MAX_MS);
    return Math.max(pause, retryAfterMs);
  }

  reset(): void {
    this.#pauseMs = PAUSE_MIN_MS;
  }
}
