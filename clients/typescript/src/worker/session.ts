/**
 * What a worker has of its shards during one Work call. No network: messages go in and out.
 *
 * Holds: an acknowledgement is sent only when all earlier records of its lease are handled. Records of a lease that has
 * ended, or that another member is about to get, are not handed out.
 */

import Denque from "denque";

import type { Ack, WorkRecord, WorkRequest, WorkResponse } from "../proto/thalweg/v1/groups.js";
import { delayOf } from "../record.js";
import type { Lanes } from "./lanes.js";
import { StreamRecord } from "./record.js";

/** A record on its way through the worker. */
export interface Delivery {
  readonly record: StreamRecord;
  readonly lease: Lease;
  isHandedOut: boolean;
  isDone: boolean;
}

/** One shard in the hands of this worker. */
interface Lease {
  readonly id: bigint;
  readonly shard: number;
  readonly token: bigint;
  /** What is delivered, from the oldest record that is not acknowledged. */
  readonly open: Denque<Delivery>;
  isRevoked: boolean;
}

export class Session {
  readonly #lanes: Lanes;
  readonly #onRequest: () => void;
  readonly #leases = new Map<bigint, Lease>();
  /** The newest acknowledgement of each lease that is not sent yet. */
  #acks = new Map<bigint, Ack>();
  #releases: bigint[] = [];
  #isHeartbeatDue = false;
  #isStopping = false;

  /** Adds the records to `lanes`, and calls `onRequest` when `takeRequests` may return something. */
  constructor(lanes: Lanes, onRequest: () => void) {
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
        const { lease: id, shard, token } = what.value;
        this.#leases.set(id, { id, shard, token, open: new Denque(), isRevoked: false });
        break;
      }
      case "batch": {
        const lease = this.#leases.get(what.value.lease);
        if (lease === undefined || lease.isRevoked || this.#isStopping) break;
        for (const record of what.value.records) this.#deliver(lease, record, delayOf(record, what.value));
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
        this.#endLease(what.value.lease);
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
    const heartbeats = this.#isHeartbeatDue ? [{ $case: "heartbeat" as const, value: { problem: "" } }] : [];
    this.#isHeartbeatDue = false;
    return [...acks, ...releases, ...heartbeats].map((what) => ({ what }));
  }

  /** Drops the records that the next owners of the shards get, and accepts no more. */
  stop(): void {
    this.#isStopping = true;
    for (const lease of this.#leases.values()) this.#dropUnseen(lease);
  }

  /** Notes that the call has ended. Its records are delivered again by the next one. */
  end(): void {
    for (const id of [...this.#leases.keys()]) this.#endLease(id);
  }

  #deliver(lease: Lease, message: WorkRecord, millisBehindLatest: number): void {
    const record = new StreamRecord(message, millisBehindLatest, lease, () => this.#acknowledge(delivery));
    const delivery: Delivery = { record, lease, isHandedOut: false, isDone: false };
    lease.open.push(delivery);
    this.#lanes.add(delivery);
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
    lease.isRevoked = true;
    this.#dropUnseen(lease);
    this.#releaseIfDone(lease);
    this.#onRequest();
  }

  /**
   * Forgets the records after the last one that a handler has seen. The next owner of the shard gets them. Earlier ones
   * are still handled, so that nothing is delivered twice.
   */
  #dropUnseen(lease: Lease): void {
    const dropped = new Set<Delivery>();
    for (let last = lease.open.peekBack(); last && !last.isHandedOut; last = lease.open.peekBack()) {
      dropped.add(last);
      lease.open.pop();
    }
    this.#lanes.drop(dropped);
  }

  #releaseIfDone(lease: Lease): void {
    if (lease.isRevoked && lease.open.isEmpty()) this.#releases.push(lease.id);
  }

  #endLease(id: bigint): void {
    const lease = this.#leases.get(id);
    if (lease === undefined) return;
    this.#leases.delete(id);
    this.#acks.delete(id);
    this.#lanes.drop(new Set(lease.open.toArray().filter((delivery) => !delivery.isHandedOut)));
  }
}
