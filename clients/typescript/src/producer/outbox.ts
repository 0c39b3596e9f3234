/**
 * The records of a producer, from `send` to their results. No network and no clock.
 *
 * ```text
 * add ──► waiting ── next ──► unanswered ── answer ──► result
 *                             ▲        │
 *                             └ repeat ┘ after a broken call
 * ```
 * Holds: the records of a shard leave in their order, also when they are repeated. A repeated request has the same number
 * and the same records, except those that a partial response has settled, so that the cluster recognises it. A record
 * that has failed as not written is never sent again.
 */

import Denque from "denque";

import { copy, fromFailure, InvalidRequestError, ThalwegError } from "../errors.js";
import type { PutFailure, PutRecord, PutResponse, PutSize, StalledRange } from "../proto/thalweg/v1/plain.js";
import { attributeBytes, droppedAttributes } from "./attributes.js";
import { Stalls } from "./stalls.js";

/** That of a full request unless the node advises another. A larger record has a request of its own. */
const USUAL_SIZE: PutSize = { records: 2_000, bytes: 4 * 1024 * 1024 };
const UNANSWERED_MAX = 8;
/** A node is busy with so many requests that have so many records together. */
const BUSY = { requests: 2, records: 1_000 };
/** A shard remembers the last 16 requests of a producer. No more follow one that may have to be repeated. */
const NUMBERS_MAX = 16n;
/** What a record takes in memory besides its data and its key, about. */
const RECORD_OVERHEAD = 200;

/** Where a record was written. */
export interface Written {
  /** The number of the shard. */
  shard: number;
  /** The position in the shard. */
  sequenceNumber: string;
}

/** A record without a result. */
interface Pending {
  readonly message: PutRecord;
  readonly bytes: number;
  deadline: number;
  readonly resolve: (written: Written) => void;
  readonly reject: (error: ThalwegError) => void;
  isSettled: boolean;
  /** Rises with each record of the producer. */
  readonly order: number;
}

/** Records that are sent together. */
export interface Request {
  readonly number: bigint;
  pending: readonly Pending[];
  bytes: number;
  /** The number of records, from the first, that have failed at their deadline. */
  expired: number;
  /** The unavailable shards for which it waits. It does not count towards the limits on requests then. */
  stalled: StalledRange[];
  /** When its last record fails. */
  readonly deadline: number;
  wasSent: boolean;
  /** Whether its records may be written. */
  perhapsApplied: boolean;
  /** The same before the newest call. */
  wasPerhapsApplied: boolean;
}

/** Makes the error of a record that has no result in time. */
export type Expired = (request: Request | undefined) => ThalwegError;

export class Outbox {
  /** The records that have got a result, and those of them that have failed. */
  settled = 0;
  failures = 0;
  readonly #onSettled: () => void;
  /** Each flush waits for the records up to its `order`. */
  readonly #flushes = new Denque<{ order: number; resolve: () => void }>();
  readonly #stalls = new Stalls<Pending>();
  readonly #waiting = new Denque<Pending>();
  readonly #unanswered = new Map<bigint, Request>();
  /** Requests of a broken call, which leave before any new one. */
  readonly #repeated = new Denque<Request>();
  #lastNumber = 0n;
  #added = 0;
  #full = USUAL_SIZE;
  #bytes = 0;
  /** Of the records in `#waiting`. */
  #waitingBytes = 0;

  /** Calls `onSettled` when `bytes` or `nextDeadline` have changed because records got their results, and after a call. */
  constructor(onSettled: () => void) {
    this.#onSettled = onSettled;
  }

  /** The size of all records without a result. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The part of it that waits for unavailable shards, and so puts no load on the network. */
  get stalledBytes(): number {
    return this.#stalls.bytes;
  }

  /** The number of records without a result. */
  get count(): number {
    return this.#added - this.settled;
  }

  /** When the next record fails. */
  get nextDeadline(): number | undefined {
    return this.count === 0 ? undefined : Math.min(...this.#firstRecords().map((pending) => pending.deadline));
  }

  /** Adds a record. Its deadline must not be before that of an earlier one. */
  add(message: PutRecord, deadline: number): Promise<Written> {
    return new Promise((resolve, reject) => {
      const attributes = attributeBytes(message) + message.traceparent.length;
      const bytes = message.data.length + message.partitionKey.length + attributes + RECORD_OVERHEAD;
      this.#added += 1;
      const pending: Pending = { message, bytes, deadline, resolve, reject, isSettled: false, order: this.#added };
      this.#bytes += bytes;
      this.#waitingBytes += bytes;
      this.#waiting.push(pending);
    });
  }

  /** The next request to send, with as many records as are waiting and fit. They fail at `latest`, if not before. */
  next(bytesMax = Infinity, latest = Infinity): Request | undefined {
    const bytes = Math.min(bytesMax, this.#full.bytes);
    const retry = this.#nextRetry();
    const active = [...this.#unanswered.values()].filter(isActive);
    const request =
      retry ?? (this.#mayBegin(active) && !this.#waitsForMore(active, bytes) ? this.#gather(bytes, latest) : undefined);
    if (request === undefined) return undefined;
    request.wasPerhapsApplied = request.perhapsApplied;
    request.perhapsApplied = true;
    return request;
  }

  /** Notes the results of a request. `requestId` names the call in the errors of its records. */
  answer(response: PutResponse, requestId: string | undefined): void {
    const { number, results, advised, stalled } = response;
    this.#full = advised ?? USUAL_SIZE;
    const request = this.#unanswered.get(number);
    if (request === undefined) return;
    const open: Pending[] = [];
    for (const [place, pending] of request.pending.entries()) {
      const result = results[place];
      const dropped = droppedAttributes(pending.message, response);
      if (result === undefined) {
        const message =
          "the node's response has no result for the record: the node runs an incompatible version or has a bug";
        this.#reject(pending, new ThalwegError(message, { reason: "INTERNAL", perhapsApplied: true, requestId }));
      } else if (result.failure !== undefined) {
        // The node reports only on the newest attempt.
        const error = fromFailure(result.failure, requestId);
        this.#reject(pending, request.wasPerhapsApplied ? copy(error, true) : error);
      } else if (result.sequenceNumber === "" && stalled.length > 0) {
        open.push(pending);
      } else if (dropped !== undefined) {
        const message =
          `the record was written as ${result.sequenceNumber} of shard ${result.shard}, but without its ${dropped}, ` +
          "which the node does not support: upgrade all nodes";
        this.#reject(pending, new InvalidRequestError(message, { perhapsApplied: true, requestId }));
      } else {
        this.#settle(pending);
        pending.resolve({ shard: result.shard, sequenceNumber: result.sequenceNumber });
      }
    }
    if (open.length === 0) this.#forget(request);
    else this.#stall(request, open, stalled);
    this.#notify();
  }

  /** Notes that the newest attempt of a request has written nothing. */
  refuse(number: bigint, failure: PutFailure): void {
    const request = this.#unanswered.get(number);
    if (request !== undefined) request.perhapsApplied = request.wasPerhapsApplied || failure.perhapsApplied;
  }

  /** Notes that the newest call has written nothing. */
  refuseCall(): void {
    for (const request of this.#unanswered.values()) request.perhapsApplied = request.wasPerhapsApplied;
  }

  /** Ends a request, or all records, with an error. */
  fail(number: bigint | "all", error: (perhapsApplied: boolean) => ThalwegError): void {
    const requests = number === "all" ? [...this.#unanswered.values()] : [this.#unanswered.get(number)];
    for (const request of requests) {
      if (request === undefined) continue;
      this.#forget(request);
      for (const pending of request.pending) this.#reject(pending, error(request.perhapsApplied));
    }
    if (number === "all") {
      this.#repeated.clear();
      this.#rejectUnsent(Infinity, () => error(false));
    }
    this.#notify();
  }

  /** Notes that a call has ended: the next one repeats all requests that have no answer. */
  repeat(): void {
    this.#repeated.clear();
    for (const request of this.#unanswered.values()) {
      request.wasPerhapsApplied = request.perhapsApplied;
      if (hasExpired(request)) this.#forget(request);
      else this.#repeated.push(request);
    }
    this.#onSettled();
  }

  /** Ends the records whose time is over. Returns whether an active request is still unanswered after all its records. */
  expire(now: number, error: Expired): boolean {
    let wasLeft = false;
    for (const request of this.#unanswered.values()) {
      for (let next = oldestOf(request); next && next.deadline <= now; next = oldestOf(request)) {
        this.#reject(next, error(request));
        request.expired += 1;
        wasLeft ||= isActive(request) && hasExpired(request);
      }
    }
    this.#rejectUnsent(now, () => error(undefined));
    this.#notify();
    return wasLeft;
  }

  /** Resolves when all records that were added before have their results. */
  flushed(): Promise<void> {
    if (this.count === 0) return Promise.resolve();
    return new Promise((resolve) => this.#flushes.push({ order: this.#added, resolve }));
  }

  /** The oldest record without a result of each request, and the oldest unsent one. */
  #firstRecords(): Pending[] {
    const sent = [...this.#unanswered.values()].map(oldestOf);
    return [...sent, this.#stalls.held.peekFront() ?? this.#waiting.peekFront()].filter((one) => one !== undefined);
  }

  /**
   * The next request of a broken call, without the records that have failed at their deadline. A request that is perhaps
   * applied keeps them, because a shard recognises it only if it has the same records.
   */
  #nextRetry(): Request | undefined {
    let request = this.#repeated.shift();
    for (; request !== undefined && hasExpired(request); request = this.#repeated.shift()) this.#forget(request);
    if (request !== undefined && !request.perhapsApplied) retain(request, request.pending.slice(request.expired));
    return request;
  }

  /** Whether one more request may be unanswered. */
  #mayBegin(active: Request[]): boolean {
    return active.length < UNANSWERED_MAX && active.every(({ number }) => this.#lastNumber + 1n - number < NUMBERS_MAX);
  }

  /**
   * Whether the node is busy and the next request is not full. It would wait for its turn at the node, and each request
   * costs the cluster a batch in each of its shards.
   */
  #waitsForMore(active: Request[], bytesMax: number): boolean {
    const sentRecords = active.reduce((sum, request) => sum + request.pending.length, 0);
    const isBusy = active.length >= BUSY.requests && sentRecords >= BUSY.records;
    return isBusy && this.#waiting.length < this.#full.records && this.#waitingBytes < bytesMax;
  }

  #gather(bytesMax: number, latest: number): Request | undefined {
    const pending: Pending[] = [];
    let bytes = 0;
    for (let next = this.#waiting.peekFront(); next; next = this.#waiting.peekFront()) {
      if (pending.length > 0 && (bytes + next.bytes > bytesMax || pending.length === this.#full.records)) break;
      this.#waiting.shift();
      this.#waitingBytes -= next.bytes;
      if (this.#stalls.hold(next)) continue;
      bytes += next.bytes;
      next.deadline = Math.min(next.deadline, latest);
      pending.push(next);
    }
    // Holding records back may have made room.
    if (this.#stalls.held.length > 0) this.#onSettled();
    const last = pending.at(-1);
    if (last === undefined) return undefined;
    this.#lastNumber += 1n;
    const state = { expired: 0, stalled: [], wasSent: false, perhapsApplied: false, wasPerhapsApplied: false };
    const request = { number: this.#lastNumber, pending, bytes, deadline: last.deadline, ...state };
    this.#unanswered.set(request.number, request);
    return request;
  }

  /** Reduces a request to the records that a partial response has left open. */
  #stall(request: Request, open: Pending[], stalled: StalledRange[]): void {
    retain(request, open);
    request.stalled = stalled;
    this.#updateStalls();
  }

  #forget(request: Request): void {
    this.#unanswered.delete(request.number);
    if (!isActive(request)) this.#updateStalls();
  }

  #updateStalls(): void {
    const stalled = [...this.#unanswered.values()].filter((request) => !isActive(request));
    for (const released of this.#stalls.update(stalled).reverse()) {
      this.#waiting.unshift(released);
      this.#waitingBytes += released.bytes;
    }
  }

  #rejectUnsent(deadline: number, error: () => ThalwegError): void {
    for (const held of this.#stalls.release(deadline)) this.#reject(held, error());
    for (let next = this.#waiting.peekFront(); next && next.deadline <= deadline; next = this.#waiting.peekFront()) {
      this.#waiting.shift();
      this.#waitingBytes -= next.bytes;
      this.#reject(next, error());
    }
  }

  #reject(pending: Pending, error: ThalwegError): void {
    if (pending.isSettled) return;
    this.#settle(pending);
    this.failures += 1;
    pending.reject(error);
  }

  #settle(pending: Pending): void {
    if (pending.isSettled) return;
    pending.isSettled = true;
    this.settled += 1;
    this.#bytes -= pending.bytes;
  }

  #notify(): void {
    const oldest = Math.min(...this.#firstRecords().map((pending) => pending.order));
    while ((this.#flushes.peekFront()?.order ?? Infinity) < oldest) this.#flushes.shift()?.resolve();
    this.#onSettled();
  }
}

/** Reduces a request to some of its records. */
function retain(request: Request, kept: Pending[]): void {
  request.pending = kept;
  request.bytes = kept.reduce((sum, pending) => sum + pending.bytes, 0);
  request.expired = kept.filter((pending) => pending.isSettled).length;
}

function hasExpired(request: Request): boolean {
  return oldestOf(request) === undefined;
}

function oldestOf(request: Request): Pending | undefined {
  return request.pending[request.expired];
}

function isActive(request: Request): boolean {
  return request.stalled.length === 0;
}
