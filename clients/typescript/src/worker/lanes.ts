/**
 * The records that wait for a handler, in lanes: those of one lane are handled one after the other.
 *
 * A lane is a shard, or a partition key if keys are handled concurrently. Lanes outlive the call that has delivered their
 * records. So a shard that a new call delivers again waits for the handler that still has a record of the earlier call.
 */

import Denque from "denque";

import type { Order } from "./order.js";
import type { Delivery } from "./session.js";

interface Lane {
  readonly name: number | string;
  readonly waiting: Denque<Delivery>;
  /** Whether a handler has a record of it. */
  isTaken: boolean;
}

export class Lanes {
  readonly order: Order;
  /** Lanes that are taken or have waiting records. */
  readonly #lanes = new Map<number | string, Lane>();
  /** Lanes that have waiting records and are not taken. They take turns. */
  readonly #ready = new Set<Lane>();

  constructor(order: Order) {
    this.order = order;
  }

  add(delivery: Delivery): void {
    const name = this.#nameOf(delivery);
    let lane = this.#lanes.get(name);
    if (lane === undefined) {
      lane = { name, waiting: new Denque(), isTaken: false };
      this.#lanes.set(name, lane);
    }
    lane.waiting.push(delivery);
    if (!lane.isTaken) this.#ready.add(lane);
  }

  /** The next records of one lane, at most `most`. The lane is taken until `free` is called with one of them. */
  take(most: number): Delivery[] {
    for (const lane of this.#ready) {
      this.#ready.delete(lane);
      lane.isTaken = true;
      const taken: Delivery[] = [];
      while (taken.length < most && !lane.waiting.isEmpty()) taken.push(lane.waiting.shift()!);
      for (const delivery of taken) delivery.isHandedOut = true;
      return taken;
    }
    return [];
  }

  free(delivery: Delivery): void {
    const lane = this.#lanes.get(this.#nameOf(delivery));
    if (lane === undefined) return;
    lane.isTaken = false;
    this.#settle(lane);
  }

  /** Removes records that no handler has. */
  drop(dropped: ReadonlySet<Delivery>): void {
    for (const name of new Set([...dropped].map((delivery) => this.#nameOf(delivery)))) {
      const lane = this.#lanes.get(name);
      if (lane === undefined) continue;
      const kept = lane.waiting.toArray().filter((delivery) => !dropped.has(delivery));
      lane.waiting.clear();
      for (const delivery of kept) lane.waiting.push(delivery);
      this.#settle(lane);
    }
  }

  #settle(lane: Lane): void {
    if (lane.isTaken) return;
    if (lane.waiting.isEmpty()) {
      this.#ready.delete(lane);
      this.#lanes.delete(lane.name);
    } else {
      this.#ready.add(lane);
    }
  }

  #nameOf(delivery: Delivery): number | string {
    return this.order === "shard" ? delivery.record.shard : delivery.record.partitionKey;
  }
}
