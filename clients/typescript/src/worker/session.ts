/**
 * What a worker has of its shards during one Work call. No network: messages go in and out.
 *
 * Holds: an acknowledgement is sent only when all earlier records of its lease are handled. Records of a lease that has
 * ended, or that another member is about to get, are not handed out.
 */

import Denque from "denque";

import {
  type Ack,
  type Batch,
  Heartbeat,
  type Leased,
  type WorkRequest,
  type WorkResponse,
} from "../proto/thalweg/v1/groups.js";
import { delayOf } from "../record.js";
import type { Lanes } from "./lanes.js";
import { StreamRecord } from "./record.js";
import { Shards } from "./shards.js";

/** A record on its way through the worker. */
export interface Delivery {
  readonly record: StreamRecord;
  readonly lease: Lease;
  isHandedOut: boolean;
  isDone: boolean;
}

/** One shard in the hands of this worker. */
export class Lease {
  readonly session: Session;
  readonly id: bigint;
  readonly shard: number;
  readonly token: bigint;
  readonly ancestors: readonly number[];
  /** What is delivered, from the oldest record that is not acknowledged. */
  readonly open = new Denque<Delivery>();
  /** The records after `open`, which wait for a fuller batch while there is a timer, or for the end of a pause. */
  held: Delivery[] = [];
  timer: NodeJS.Timeout | undefined;
  /** If each key has its own batches, the sizes of those that are filling. */
  readonly keyCounts = new Map<string, number>();
  /** Whether the program has had the first event, and whether the last one has yet to be queued. */
  isAnnounced = false;
  isOpen = false;
  /** Whether the program gets all records up to the end of the shard. */
  isComplete = false;
  isRevoked = false;
  isReleased = false;
  hasEnded = false;

  constructor(session: Session, { lease, shard, token, ancestors }: Leased) {
    this.session = session;
    this.id = lease;
    this.shard = shard;
    this.token = token;
    this.ancestors = ancestors;
  }
}

export class Session {
  readonly #lanes: Lanes;
  readonly #shards: Shards;
  readonly #onRequest: () => void;
  readonly #leases = new Map<bigint, Lease>();
  /** The newest acknowledgement of each lease that is not sent yet. */
  #acks = new Map<bigint, Ack>();
  #releases: bigint[] = [];
  #isHeartbeatDue = false;
  #isStopping = false;

  /** Adds the records to `lanes`, and calls `onRequest` when `takeRequests` may return something. */
  constructor(lanes: Lanes, onRequest: () => void, shards = new Shards()) {
    this.#shards = shards;
    this.#lanes = lanes;
    this.#onRequest = onRequest;
  }

  get hasShards(): boolean {
    return this.#leases.size > 0;
  }

  /** Notes a message of the node. */
  receive(response: WorkResponse): void {
    const what = response.what;
    switch (what?.$case) {
      case "leased": {
        const lease = new Lease(this, what.value);
        this.#leases.set(lease.id, lease);
        if (!this.#isStopping) this.#shards.open(lease);
        break;
      }
      case "batch":
      case "flush": {
        const lease = this.#leases.get(what.value.lease);
        if (lease === undefined || !this.#isReceiving(lease)) break;
        if (what.$case === "batch") this.#deliver(lease, what.value);
        else this.#flush(lease, what.value.isShardEnd);
        break;
      }
      case "revoking":
        this.#revoke(what.value.lease);
        break;
      case "heartbeat":
        // Only as an answer, because an older node refuses it.
        this.#isHeartbeatDue = true;
        this.#onRequest();
        break;
      case "lost":
      case "finished":
        this.#endLease(what.value.lease, what.$case === "finished");
        break;
      // `committed` needs no answer, and later versions may send further messages.
    }
  }

  /** The messages for the node since the last call. */
  takeRequests(): WorkRequest[] {
    const acks = [...this.#acks.values()].map((value) => ({ $case: "ack" as const, value }));
    const releases = this.#releases.map((lease) => ({ $case: "release" as const, value: { lease } }));
    this.#acks = new Map();
    this.#releases = [];
    const heartbeats = this.#isHeartbeatDue ? [{ $case: "heartbeat" as const, value: this.#heartbeat() }] : [];
    this.#isHeartbeatDue = false;
    return [...acks, ...releases, ...heartbeats].map((what) => ({ what }));
  }

  /** Drops the records that the next owners of the shards get, and accepts no more. */
  stop(): void {
    for (const lease of this.#leases.values()) if (this.#isReceiving(lease)) this.#handOver(lease);
    this.#isStopping = true;
  }

  /** Follows a change of the paused shards. */
  applyPauses(): void {
    for (const lease of this.#leases.values()) {
      if (this.#isReceiving(lease) && !this.#shards.mayRun(lease)) this.#withhold(lease);
      this.offer(lease);
    }
  }

  /** Lets handlers take the held records that are due: full batches, and after the waiting time the rest. */
  offer(lease: Lease): void {
    const rest = lease.timer === undefined ? 0 : lease.held.length % this.#shards.maxRecords;
    if (this.#shards.mayRun(lease) && !this.#isFillingByKey(lease)) this.#offerFirst(lease, lease.held.length - rest);
  }

  /** Notes that the call has ended. Its records are delivered again by the next one. */
  end(): void {
    for (const id of [...this.#leases.keys()]) this.#endLease(id);
  }

  /** Reports the waits that the program has chosen, so that the group does not count as late because of them. */
  #heartbeat(): Heartbeat {
    const paused = [...this.#leases.values()].filter((lease) => this.#shards.isPaused(lease));
    return Heartbeat.create({
      batchWaitMs: BigInt(Math.ceil(this.#shards.reportedWaitMs(performance.now()))),
      pausedLeases: paused.map((lease) => lease.id),
    });
  }

  #isReceiving(lease: Lease): boolean {
    return !lease.isRevoked && !this.#isStopping;
  }

  #isFillingByKey(lease: Lease): boolean {
    return this.#lanes.order === "key" && lease.timer !== undefined;
  }

  #deliver(lease: Lease, batch: Batch): void {
    const { maxRecords, maxWaitMs, wake } = this.#shards;
    const isFull = this.#lanes.order !== "key" && lease.held.length + batch.records.length >= maxRecords;
    // A new batch begins with this message, unless it only adds to one that is filling.
    if (maxWaitMs > 0 && (lease.held.length === 0 || isFull)) {
      lease.keyCounts.clear();
      clearTimeout(lease.timer);
      lease.timer = setTimeout(() => {
        this.#flush(lease, false);
        wake();
      }, maxWaitMs);
    }
    for (const message of batch.records) {
      const record = new StreamRecord(message, delayOf(message, batch), lease, () => this.#acknowledge(delivery));
      const delivery: Delivery = { record, lease, isHandedOut: false, isDone: false };
      lease.held.push(delivery);
      if (!this.#isFillingByKey(lease)) continue;
      const count = (lease.keyCounts.get(message.partitionKey) ?? 0) + 1;
      lease.keyCounts.set(message.partitionKey, count);
      if (count >= maxRecords) this.#flush(lease, false);
    }
    this.offer(lease);
  }

  #flush(lease: Lease, isShardEnd: boolean): void {
    clearTimeout(lease.timer);
    lease.timer = undefined;
    this.offer(lease);
    if (!isShardEnd) return;
    lease.isComplete = true;
    this.#shards.close(lease);
  }

  #offerFirst(lease: Lease, count: number): void {
    for (const delivery of lease.held.splice(0, count)) {
      lease.open.push(delivery);
      this.#lanes.add(delivery);
    }
  }

  #acknowledge(delivery: Delivery): void {
    const { lease } = delivery;
    delivery.isDone = true;
    // The records of a lease that has ended are delivered again, with another lease.
    if (this.#leases.get(lease.id) !== lease) return;
    let last: Delivery | undefined;
    while (lease.open.peekFront()?.isDone) last = lease.open.shift();
    if (last === undefined) return;
    const { sequenceNumber: upTo, subSequenceNumber = 0 } = last.record;
    this.#acks.set(lease.id, { lease: lease.id, upTo, subSequenceNumber });
    this.#releaseIfDone(lease);
    this.#onRequest();
  }

  /** Another member gets the shard. */
  #revoke(id: bigint): void {
    const lease = this.#leases.get(id);
    if (lease === undefined) return;
    if (this.#isReceiving(lease)) this.#handOver(lease);
    lease.isRevoked = true;
    this.#releaseIfDone(lease);
    this.#onRequest();
  }

  /** Leaves the waiting records to the next owner of the shard, except for a batch that was filling. */
  #handOver(lease: Lease): void {
    this.#withhold(lease);
    const filling = this.#isFillingByKey(lease) ? lease.held.length : this.#shards.maxRecords;
    if (this.#shards.maxWaitMs > 0 && this.#shards.mayRun(lease)) this.#offerFirst(lease, filling);
    lease.isComplete &&= lease.held.length === 0;
    lease.held = [];
    this.#shards.close(lease);
  }

  /**
   * Takes back the records after the last one that a handler has seen. Earlier ones are still handled, so that nothing is
   * delivered twice.
   */
  #withhold(lease: Lease): void {
    const dropped = new Set<Delivery>();
    for (let last = lease.open.peekBack(); last && !last.isHandedOut; last = lease.open.peekBack()) {
      dropped.add(last);
      lease.open.pop();
    }
    this.#lanes.drop(dropped);
    lease.held = [...dropped].reverse().concat(lease.held);
  }

  #releaseIfDone(lease: Lease): void {
    lease.isReleased = lease.isRevoked && lease.open.isEmpty();
    if (lease.isReleased) this.#releases.push(lease.id);
  }

  #endLease(id: bigint, isComplete = false): void {
    const lease = this.#leases.get(id);
    if (lease === undefined) return;
    this.#leases.delete(id);
    this.#acks.delete(id);
    this.#lanes.drop(new Set(lease.open.toArray().filter((delivery) => !delivery.isHandedOut)));
    clearTimeout(lease.timer);
    lease.open.clear();
    lease.held = [];
    lease.hasEnded = true;
    lease.isComplete = isComplete;
    this.#shards.close(lease);
  }
}
