/** Which node a long call goes to next, and after which pause. */

import { Backoff } from "./backoff.js";
import * as errors from "./errors.js";

/** The attempts to have one call, each at another node than the one before. */
export class Attempts {
  readonly #addresses: string[];
  readonly #backoff = new Backoff();
  readonly #misfits: errors.Misfits;
  #retryAfterMs = 0;
  #refusedSince: number | undefined;
  /** Whether a node has accepted the call. Its certificates were right then. */
  hasReached = false;

  constructor(addresses: string[]) {
    this.#addresses = addresses;
    this.#misfits = new errors.Misfits(new Set(addresses).size);
  }

  /** The node for the next call. */
  get address(): string {
    return this.#addresses[0]!;
  }

  /** Notes that a call has been of use. What fails later is a new failure. */
  worked(): void {
    this.#backoff.reset();
    this.#refusedSince = undefined;
  }

  /** Whether no node will accept the call. Notes the delay that the error asks for. */
  isFinal(error: errors.ThalwegError, now: number): boolean {
    this.#retryAfterMs = errors.retryAfterMs(error);
    // Certificates are renewed: what has worked goes on.
    if (this.#misfits.add(this.address, error) && !this.hasReached) return true;
    if (errors.isTransient(error)) return false;
    this.#refusedSince ??= now;
    return !errors.mayBeOutdated(error) || now - this.#refusedSince >= errors.MISSING_GRACE_MS;
  }

  /** Turns to the next node. Returns the time to wait before. */
  nextPause(): number {
    this.#addresses.push(this.#addresses.shift()!);
    const pause = this.#backoff.next(this.#retryAfterMs);
    this.#retryAfterMs = 0;
    return pause;
  }
}
