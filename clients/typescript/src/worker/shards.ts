/**
 * What outlasts the calls of a worker: how batches fill, which shards are paused, and the events for the program.
 *
 * Holds: each lease has an `assigned` event before its first record, and one other event after its last record. Events
 * come one at a time, and never while a handler has a record of their shard.
 */

import type { ShardEvent } from "./event.js";
import type { Lease } from "./session.js";

/** How long a handler or the listener may take before the worker stops reporting its batch wait. */
const BUSY_MAX_MS = 10_000;

export class Shards {
  maxRecords = 1;
  maxWaitMs = 0;
  areAllPaused = false;
  /** Called when there may be a record or an event to take. */
  readonly wake: () => void;
  /** Without a listener, there are no events. */
  readonly #listener: ((event: ShardEvent) => unknown) | undefined;
  /** The shards that were paused or resumed by their numbers. */
  readonly #paused = new Map<number, boolean>();
  /** The number of handlers that have records of each shard. */
  readonly #handlers = new Map<number, number>();
  /** When each running call of the program began: a handler's by its batch, and the listener's by its lease. */
  readonly #busySince = new Map<object, number>();
  /** A lease for each event that the program has not finished, in order. */
  #events: Lease[] = [];
  #notifying: Lease | undefined;

  constructor(wake: () => void = () => undefined, listener?: (event: ShardEvent) => unknown) {
    this.wake = wake;
    this.#listener = listener;
  }

  get hasEvents(): boolean {
    return this.#events.length > 0;
  }

  setPaused(shards: readonly number[], isPaused: boolean): void {
    if (shards.length === 0) {
      this.areAllPaused = isPaused;
      this.#paused.clear();
    }
    for (const shard of shards) this.#paused.set(shard, isPaused);
  }

  mayRun(lease: Lease): boolean {
    return lease.isAnnounced && !this.isPaused(lease);
  }

  /** A shard without a setting of its own has that of its nearest ancestor. */
  isPaused(lease: Lease): boolean {
    if (this.#paused.size === 0) return this.areAllPaused;
    const shard = [lease.shard, ...lease.ancestors].find((one) => this.#paused.has(one));
    return shard === undefined ? this.areAllPaused : this.#paused.get(shard) === true;
  }

  countHandlers(shard: number, more: number): void {
    if (this.#listener === undefined) return;
    const count = (this.#handlers.get(shard) ?? 0) + more;
    if (count === 0) this.#handlers.delete(shard);
    else this.#handlers.set(shard, count);
  }

  /** Notes that a handler or the listener is about to be called. */
  beginCall(key: object): void {
    if (this.maxWaitMs > 0) this.#busySince.set(key, performance.now());
  }

  endCall(key: object): void {
    this.#busySince.delete(key);
  }

  /** The batch wait for a heartbeat. It is 0 while the program is stuck, because the wait would hide that. */
  reportedWaitMs(now: number): number {
    const [oldest = now] = this.#busySince.values();
    return now - oldest > BUSY_MAX_MS ? 0 : this.maxWaitMs;
  }

  open(lease: Lease): void {
    lease.isOpen = this.#listener !== undefined;
    lease.isAnnounced = !lease.isOpen;
    if (lease.isOpen) this.#events.push(lease);
  }

  /** Queues the last event of a lease, once. */
  close(lease: Lease): void {
    if (!lease.isAnnounced && lease.hasEnded && lease !== this.#notifying) {
      this.#events = this.#events.filter((other) => other !== lease);
    } else if (lease.isOpen) this.#events.push(lease);
    lease.isOpen = false;
  }

  /** If an event is due, returns the function that calls the listener. No events follow one that fails. */
  takeEvent(): (() => Promise<void>) | undefined {
    if (!this.hasEvents || this.#notifying !== undefined) return undefined;
    const blocked = new Set(this.#handlers.keys());
    for (const lease of this.#events) {
      if (!blocked.has(lease.shard) && !(lease.isAnnounced && hasUnseen(lease))) {
        this.#notifying = lease;
        return () => this.#notify(lease);
      }
      blocked.add(lease.shard);
    }
    return undefined;
  }

  async #notify(lease: Lease): Promise<void> {
    this.beginCall(lease);
    await this.#listener?.({ kind: kindOf(lease), shard: lease.shard, token: lease.token });
    this.endCall(lease);
    this.#events.splice(this.#events.indexOf(lease), 1);
    this.#notifying = undefined;
    lease.isAnnounced = true;
    lease.session.offer(lease);
  }
}

function hasUnseen({ held, open }: Lease): boolean {
  return held.length > 0 || open.peekBack()?.isHandedOut === false || open.toArray().some((one) => !one.isHandedOut);
}

function kindOf(lease: Lease): ShardEvent["kind"] {
  if (!lease.isAnnounced) return "assigned";
  if (lease.isComplete) return "ended";
  return lease.hasEnded && !lease.isReleased ? "lost" : "revoked";
}
