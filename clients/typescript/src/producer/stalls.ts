/**
 * Holds back the records of unavailable shards, so that the records of other shards can pass.
 *
 * Holds: held records are in their original order, and older than all waiting ones.
 */

import { createHash, getFips } from "node:crypto";

import Denque from "denque";

import type { PutRecord, StalledRange } from "../proto/thalweg/v1/plain.js";

/** Hash keys are compared as so many hexadecimal digits. */
const DIGITS = 32;

export class Stalls<Held extends { message: PutRecord; bytes: number; deadline: number }> {
  readonly held = new Denque<Held>();
  /** Each is its first hash key followed by its last. */
  #ranges = new Set<string>();
  #heldBytes = 0;
  #requestBytes = 0;

  /** The size of all records that wait for unavailable shards. */
  get bytes(): number {
    return this.#heldBytes + this.#requestBytes;
  }

  /** Keeps a record if its shard is unavailable. */
  hold(record: Held): boolean {
    if (this.#ranges.size === 0 || !this.#mayBeStalled(record.message)) return false;
    this.held.push(record);
    this.#heldBytes += record.bytes;
    return true;
  }

  /** Takes the ranges from the stalled requests. If a range has ended, it releases all held records. */
  update(requests: { stalled: StalledRange[]; bytes: number }[]): Held[] {
    const before = [...this.#ranges];
    const ranges = requests.flatMap((request) => request.stalled);
    this.#ranges = new Set(ranges.map(({ first, last }) => Buffer.concat([first, last]).toString("hex")));
    this.#requestBytes = requests.reduce((sum, request) => sum + request.bytes, 0);
    return before.every((range) => this.#ranges.has(range)) ? [] : this.release(Infinity);
  }

  /** Removes the held records up to this deadline. */
  release(deadline: number): Held[] {
    const released: Held[] = [];
    for (let next = this.held.peekFront(); next && next.deadline <= deadline; next = this.held.peekFront()) {
      this.held.shift();
      this.#heldBytes -= next.bytes;
      released.push(next);
    }
    return released;
  }

  #mayBeStalled({ partitionKey, explicitHashKey }: PutRecord): boolean {
    // FIPS mode has no MD5.
    if (getFips() === 1) return true;
    const key =
      explicitHashKey === ""
        ? createHash("md5").update(partitionKey).digest("hex")
        : BigInt(explicitHashKey).toString(16).padStart(DIGITS, "0");
    return [...this.#ranges].some((range) => range.slice(0, DIGITS) <= key && key <= range.slice(DIGITS));
  }
}
