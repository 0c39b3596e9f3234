/**
 * The records of a producer, from `send` to their results. No network and no clock.
 *
 * ```text
 * add ──► waiting ── next ──► unanswered ── answer ──► result
 *                             ▲        │
 *                             └ repeat ┘ after a broken call
 * ```
 * Holds: requests leave in the order of their records, also when they are repeated. A repeated request has the same
 * number and the same records, so that the cluster recognises it.
 */

import Denque from "denque";

import { fromFailure, InvalidRequestError, ThalwegError } from "../errors.js";
import type { PutFailure, PutRecord, PutResponse, PutSize } from "../proto/thalweg/v1/plain.js";
import { attributeBytes, droppedAttributes } from "./attributes.js";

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
  request: Request | undefined;
  isSettled: boolean;
  /** Called when this record and all before it have their results. */
  whenFlushed: (() => void)[] | undefined;
}

/** Records that are sent together. */
export interface Request {
  readonly number: bigint;
  readonly pending: readonly Pending[];
  readonly bytes: number;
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
  /** All records without a result, in order. Settled ones in the middle are removed when they reach the front. */
  readonly #pending = new Denque<Pending>();
  readonly #waiting = new Denque<Pending>();
  readonly #unanswered = new Map<bigint, Request>();
  /** Requests of a broken call, which leave before any new one. */
  readonly #repeated = new Denque<Request>();
  #lastNumber = 0n;
  #full = USUAL_SIZE;
  #bytes = 0;
  /** Of the records that are in no request. */
  #waitingBytes = 0;

  /** Calls `onSettled` when `bytes` or `nextDeadline` have changed because records got their results, and after a call. */
  constructor(onSettled: () => void) {
    this.#onSettled = onSettled;
  }

  /** The size of all records without a result. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The number of records without a result. */
  get count(): number {
    return this.#pending.toArray().filter((pending) => !pending.isSettled).length;
  }

  /** When the oldest record fails. */
  get nextDeadline(): number | undefined {
    return this.#pending.peekFront()?.deadline;
  }

  /** Adds a record. Its deadline must not be before that of an earlier one. */
  add(message: PutRecord, deadline: number): Promise<Written> {
    return new Promise((resolve, reject) => {
      const attributes = attributeBytes(message) + message.traceparent.length;
      const bytes = message.data.length + message.partitionKey.length + attributes + RECORD_OVERHEAD;
      const state = { request: undefined, isSettled: false, whenFlushed: undefined };
      const pending: Pending = { message, bytes, deadline, resolve, reject, ...state };
      this.#bytes += bytes;
      this.#waitingBytes += bytes;
      this.#pending.push(pending);
      this.#waiting.push(pending);
    });
  }

  /** The next request to send, with as many records as are waiting and fit. They fail at `latest`, if not before. */
  next(bytesMax = Infinity, latest = Infinity): Request | undefined {
    const bytes = Math.min(bytesMax, this.#full.bytes);
    const request =
      this.#repeated.shift() ??
      (this.#mayBegin() && !this.#waitsForMore(bytes) ? this.#gather(bytes, latest) : undefined);
    if (request === undefined) return undefined;
    request.wasPerhapsApplied = request.perhapsApplied;
    request.perhapsApplied = true;
    return request;
  }

  /** Notes the results of a request. `requestId` names the call in the errors of its records. */
  answer(response: PutResponse, requestId: string | undefined): void {
    const { number, results, advised } = response;
    this.#full = advised ?? USUAL_SIZE;
    const request = this.#unanswered.get(number);
    if (request === undefined) return;
    this.#unanswered.delete(number);
    for (const [place, pending] of request.pending.entries()) {
      const result = results[place];
      const dropped = droppedAttributes(pending.message, response);
      if (result === undefined) {
        const message =
          "the node's response has no result for the record: the node runs an incompatible version or has a bug";
        this.#reject(pending, new ThalwegError(message, { reason: "INTERNAL", perhapsApplied: true, requestId }));
      } else if (result.failure !== undefined) {
        this.#reject(pending, fromFailure(result.failure, requestId));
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
    this.#removeSettled();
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
      this.#unanswered.delete(request.number);
      for (const pending of request.pending) this.#reject(pending, error(request.perhapsApplied));
    }
    if (number === "all") {
      this.#repeated.clear();
      for (let next = this.#waiting.shift(); next; next = this.#waiting.shift()) this.#reject(next, error(false));
    }
    this.#removeSettled();
  }

  /** Notes that a call has ended: the next one repeats all requests that have no answer. */
  repeat(): void {
    this.#repeated.clear();
    for (const request of this.#unanswered.values()) {
      request.wasPerhapsApplied = request.perhapsApplied;
      if (hasExpired(request)) this.#unanswered.delete(request.number);
      else this.#repeated.push(request);
    }
    this.#onSettled();
  }

  /** Ends the records whose time is over. Returns whether a request is still unanswered after all its records. */
  expire(now: number, error: Expired): boolean {
    let wasLeft = false;
    for (let next = this.#pending.peekFront(); next && next.deadline <= now; next = this.#pending.peekFront()) {
      this.#reject(next, error(next.request));
      this.#removeSettled();
      wasLeft ||= next.request !== undefined && hasExpired(next.request);
    }
    while (this.#waiting.peekFront()?.isSettled) this.#waiting.shift();
    return wasLeft;
  }

  /** Resolves when all records that were added before have their results. */
  flushed(): Promise<void> {
    const last = this.#pending.peekBack();
    if (last === undefined) return Promise.resolve();
    return new Promise((resolve) => (last.whenFlushed ??= []).push(resolve));
  }

  /** Whether one more request may be unanswered. */
  #mayBegin(): boolean {
    const [oldest = this.#lastNumber + 1n] = this.#unanswered.keys();
    return this.#unanswered.size < UNANSWERED_MAX && this.#lastNumber + 1n - oldest < NUMBERS_MAX;
  }

  /**
   * Whether the node is busy and the next request is not full. It would wait for its turn at the node, and each request
   * costs the cluster a batch in each of its shards.
   */
  #waitsForMore(bytesMax: number): boolean {
    const sentRecords = [...this.#unanswered.values()].reduce((sum, request) => sum + request.pending.length, 0);
    const isBusy = this.#unanswered.size >= BUSY.requests && sentRecords >= BUSY.records;
    return isBusy && this.#waiting.length < this.#full.records && this.#waitingBytes < bytesMax;
  }

  #gather(bytesMax: number, latest: number): Request | undefined {
    const pending: Pending[] = [];
    let bytes = 0;
    for (let next = this.#waiting.peekFront(); next; next = this.#waiting.peekFront()) {
      if (pending.length > 0 && (bytes + next.bytes > bytesMax || pending.length === this.#full.records)) break;
      bytes += next.bytes;
      next.deadline = Math.min(next.deadline, latest);
      pending.push(next);
      this.#waiting.shift();
      this.#waitingBytes -= next.bytes;
    }
    const last = pending.at(-1);
    if (last === undefined) return undefined;
    this.#lastNumber += 1n;
    const state = { wasSent: false, perhapsApplied: false, wasPerhapsApplied: false };
    const request = { number: this.#lastNumber, pending, bytes, deadline: last.deadline, ...state };
    for (const one of pending) one.request = request;
    this.#unanswered.set(request.number, request);
    return request;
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
    if (pending.request === undefined) this.#waitingBytes -= pending.bytes;
  }

  #removeSettled(): void {
    while (this.#pending.peekFront()?.isSettled) {
      for (const resolve of this.#pending.shift()?.whenFlushed ?? []) resolve();
    }
    this.#onSettled();
  }
}

function hasExpired(request: Request): boolean {
  return request.pending.every((pending) => pending.isSettled);
}
