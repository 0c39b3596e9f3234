/**
 * A worker's calls for a queue. Each kind has a loop, so that a slow call does not delay the others.
 *
 * ```text
 * Receive ─►  Held  ─► take ─► handlers
 * Extend  ◄─        ◄─ outcome ◄─┘
 * Ack, Reject ◄─┘
 * ```
 *
 * Holds: a Receive asks only for the records that idle handlers wait for.
 */

import { performance } from "node:perf_hooks";

import type { Cluster } from "../cluster.js";
import * as errors from "../errors.js";
import type { Monitor } from "../monitor.js";
import {
  type FailedReceipt,
  QueueServiceService as service,
  ReceiptFailure,
  type ReceiptsResponse,
  type ReceiveResponse,
} from "../proto/thalweg/v1/groups.js";
import type { Method } from "../unary-call.js";
import { Changes } from "./changes.js";
import { CALL_RECORDS_MAX, Held, type Queued, type Receipt } from "./held.js";
import { Line } from "./line.js";
import { toBigInt, VISIBILITY_MIN_MS } from "./options.js";
import { overdueReason } from "./time-limit.js";

const WAIT_MS = 9_000;
const CALL_MS = 10_000;
const CALL_MIN_MS = 2_000;
/** Outcomes for other shards wait during the pause after a failed call. */
const REPEAT_MAX_MS = 1_000;
/** A worker that stops lets a Receive become so old. If it has no answer by then, it waits for records, and holds none. */
const RECEIVE_GRACE_MS = 1_000;
/** How long the cluster may take to save the last outcomes when the worker leaves. */
const LEAVE_MS = 10_000;
const FULL_WARNING_MS = 60_000;

/** What the program has asked for. */
export interface QueueOptions {
  cluster: Cluster;
  monitor: Monitor;
  isPaused: () => boolean;
  stream: string;
  queue: string;
  visibilityMs: number | undefined;
  maxReceives: number | undefined;
  timeLimitMs: number | undefined;
  maxUnackedBytes: number;
  wholeRecords: boolean;
  connectTimeoutMs: number;
}

/** Receives the records of one worker, keeps them hidden, and tells the cluster their outcomes. */
export class QueueWork {
  /** Settled when the work has ended; rejected with the error for which the cluster refuses the worker. */
  readonly ended: Promise<void>;
  /** How long a job may take; 0 for no limit. */
  timeLimitMs = 0;
  readonly #options: QueueOptions;
  readonly #onArrival: () => void;
  readonly #changes = new Changes();
  readonly #held: Held;
  readonly #receiving: Line;
  readonly #settling: Line;
  readonly #extending: Line;
  readonly #began = performance.now();
  #fail: (error: unknown) => void = () => undefined;
  /** How many records the idle handlers take. */
  #wanted = 0;
  #visibilityMs = 0;
  /** When all receipts are extended next, when the present Receive began, and when the log may say `full` again. */
  #extendAt = 0;
  #receivingSince: number | undefined;
  #warnAt = 0;
  /** The calls with receipts that have no answer yet. */
  #unanswered = 0;
  #isStopping = false;
  #hasLeft = false;

  /** Creates the queue if it is missing. Calls `onArrival` when there may be records to take. */
  constructor(options: QueueOptions, onArrival: () => void) {
    this.#options = options;
    this.#onArrival = onArrival;
    this.#held = new Held(options.maxUnackedBytes, () => this.#changes.notify());
    this.#receiving = new Line(options.cluster, options.monitor);
    this.#settling = new Line(options.cluster);
    this.#extending = new Line(options.cluster);
    this.ended = new Promise((resolve, reject) => {
      this.#fail = reject;
      Promise.all([this.#receiveAll(), this.#settleAll(), this.#extendAll()]).then(() => resolve(), reject);
    });
  }

  get hasWaiting(): boolean {
    return this.#held.hasWaiting;
  }

  /** Whether an outcome or an extension is on its way. */
  get isSending(): boolean {
    return this.#unanswered > 0;
  }

  get bufferedBytes(): number {
    return this.#held.bytes;
  }

  /** While the worker is paused, other workers get the records that no handler has. */
  applyPauses(): void {
    if (this.#options.isPaused()) this.#held.giveBackWaiting();
    this.#changes.notify();
  }

  /** The next records for a handler. */
  take(most: number): Queued[] {
    return this.#held.take(most, performance.now() + (this.timeLimitMs || Infinity));
  }

  /** Notes how many records the idle handlers take. */
  want(records: number): void {
    this.#wanted = records;
    if (records > 0) this.#changes.notify();
  }

  /** Leaves only records to take that are packed with one that is handed out. */
  stop(): void {
    this.#isStopping = true;
    this.#held.giveBackWaiting();
    this.#changes.notify();
  }

  /** Gives back what has no outcome, and waits until the cluster has saved all outcomes. Follows `stop`. */
  async leave(): Promise<void> {
    const begun = this.#held.giveBackAll();
    if (begun > 0) this.#log(`the worker is stopping with ${begun} unfinished jobs, which will be redelivered`);
    if (this.#receivingSince !== undefined) {
      const grace = this.#receivingSince + RECEIVE_GRACE_MS - performance.now();
      await this.#changes.until(() => this.#receivingSince === undefined, grace);
    }
    this.#receiving.close();
    await this.#changes.until(() => this.#held.size === 0, LEAVE_MS);
    if (this.#held.size > 0) {
      this.#log(`the cluster has not saved the outcomes of ${this.#held.size} records, so they may be redelivered`);
    }
    this.#hasLeft = true;
    this.#settling.close();
    this.#extending.close();
    this.#changes.notify();
  }

  async #receiveAll(): Promise<void> {
    const { queue, wholeRecords } = this.#options;
    const visibilityMs = toBigInt(this.#options.visibilityMs);
    const denial = await this.#create();
    while (!this.#isStopping) {
      const limit = this.#held.room(this.#options.isPaused() ? 0 : this.#wanted);
      if (limit === 0) {
        await this.#changes.next();
        continue;
      }
      const request = {
        queue,
        limit,
        waitMs: BigInt(WAIT_MS),
        visibilityMs,
        deadLetters: false,
        wholeRecords,
        acceptsLargeHeaders: true,
      };
      this.#receivingSince = performance.now();
      const answer = await this.#receiving.call(service.receive, request, WAIT_MS + CALL_MS);
      this.#receivingSince = undefined;
      this.#changes.notify();
      if ("response" in answer) {
        this.#receiving.attempts.worked();
        this.#options.monitor.report(answer.response.problem || undefined);
        this.#arrive(answer.response);
        // Handlers that are done at once want more by then.
        await this.#changes.next();
        continue;
      }
      if (denial !== undefined && answer.error instanceof errors.QueueNotFoundError) {
        answer.error.message += `; the worker is not allowed to create it: ${denial.message}`;
      }
      await this.#pauseReceiving(answer.error);
    }
  }

  /** Creates the queue if it is missing. Returns the error if the access key does not allow that. */
  async #create(): Promise<errors.ThalwegError | undefined> {
    const { queue, stream: streamName, visibilityMs, maxReceives, connectTimeoutMs } = this.#options;
    const settings = { visibilityMs: toBigInt(visibilityMs), maxReceives };
    const request = { queue, streamName, settings, timing: undefined, start: undefined, tags: {}, ifMissing: true };
    // A node that hangs leaves time for the next one.
    const patienceMs = Math.min(Math.max(connectTimeoutMs / 2, CALL_MIN_MS), CALL_MS);
    while (!this.#isStopping) {
      const answer = await this.#receiving.call(service.createQueue, request, patienceMs);
      if ("response" in answer) {
        this.#receiving.attempts.worked();
        if (!answer.response.existed) {
          this.#log(
            `created the queue \`${queue}\`, which starts at the oldest record; if it replaces a deleted queue, ` +
              "finished jobs will run again",
          );
        }
        const actual = answer.response.queue?.settings?.maxReceives;
        if (maxReceives !== undefined && maxReceives !== actual) {
          this.#log(
            `queue \`${queue}\` already exists with a maximum of ${actual} receives: \`maxReceives\` applies only to ` +
              "a new queue",
          );
        }
        break;
      }
      if (answer.error instanceof errors.PermissionDeniedError) {
        this.#receiving.attempts.hasReached = true;
        return answer.error;
      }
      await this.#pauseReceiving(answer.error);
    }
    return undefined;
  }

  /** Waits before the next node is called. Throws the error if no node will accept the call. */
  async #pauseReceiving(error: errors.ThalwegError): Promise<void> {
    if (this.#isStopping) return;
    const { cluster, connectTimeoutMs } = this.#options;
    const [{ attempts }, now] = [this.#receiving, performance.now()];
    this.#options.monitor.ended(error);
    if (attempts.isFinal(error, now)) throw error;
    // A refusal is either outdated, or thrown soon.
    if (errors.isTransient(error)) {
      if (!attempts.hasReached && now - this.#began >= connectTimeoutMs) {
        throw errors.unavailable(cluster.addresses, error, connectTimeoutMs);
      }
      this.#log(`the worker is reconnecting: ${error.message}`);
    }
    await this.#changes.until(() => this.#isStopping, attempts.nextPause());
  }

  #arrive({ records, visibilityMs, timeLimitMs, full }: ReceiveResponse): void {
    const now = performance.now();
    if (full && now >= this.#warnAt) {
      this.#warnAt = now + FULL_WARNING_MS;
      this.#log(
        `queue \`${this.#options.queue}\` is full and is not delivering new records: too many records are in flight, ` +
          "waiting for a retry, or dead-lettered",
      );
    }
    if (records.length === 0) return;
    if (records.some(({ alone }) => alone)) {
      this.#log(
        `a job of queue \`${this.#options.queue}\` is running in isolation, because earlier workers did not report ` +
          "its outcome",
      );
    }
    this.timeLimitMs = this.#options.timeLimitMs ?? Number(timeLimitMs);
    this.#visibilityMs = Math.max(Number(visibilityMs), VISIBILITY_MIN_MS);
    this.#extendAt = Math.min(this.#held.size > 0 ? this.#extendAt : Infinity, now + this.#extensionMs);
    for (const received of records) this.#held.arrive(received);
    for (const received of records) this.#options.monitor.records += received.records.length;
    if (this.#isStopping || this.#options.isPaused()) this.#held.giveBackWaiting();
    this.#onArrival();
  }

  /** Two extensions may fail before a record is visible. */
  get #extensionMs(): number {
    return this.#visibilityMs / 3;
  }

  async #settleAll(): Promise<void> {
    while (!this.#hasLeft) {
      const receipts = this.#held.takeSettling();
      if (receipts.length === 0) {
        await this.#changes.next();
        continue;
      }
      const unknown = new Set((await this.#settle(receipts)).filter(isUnknown).map(({ index }) => index));
      for (const [index, receipt] of receipts.entries()) {
        if (unknown.has(index)) this.#held.settleAgain(receipt);
        else this.#held.forget(receipt);
      }
      this.#changes.notify();
      // A record that has to run alone may have waited for these.
      if (this.hasWaiting) this.#onArrival();
      if (unknown.size > 0) await this.#changes.until(() => this.#hasLeft, repeatPause(this.#settling));
    }
  }

  #settle(taken: Receipt[]): Promise<FailedReceipt[]> {
    const [{ queue }, receipts, { rejection }] = [this.#options, taken.map(({ text }) => text), taken[0]!];
    if (rejection === undefined) {
      return this.#tell(this.#settling, service.ack, { queue, receipts, deadLetters: false }, CALL_MS);
    }
    const { reason, delayMs, giveUp = false, unhandled = false } = rejection;
    const request = { queue, receipts, reason, delayMs: toBigInt(delayMs), giveUp, unhandled };
    return this.#tell(this.#settling, service.reject, request, CALL_MS);
  }

  async #extendAll(): Promise<void> {
    while (!this.#hasLeft) {
      const left = this.#held.size > 0 ? this.#extendAt - performance.now() : Infinity;
      if (left > 0) {
        await this.#changes.next(left);
        continue;
      }
      this.#extendAt = performance.now() + this.#extensionMs;
      this.#rejectOverdue();
      if (!(await this.#extendEach(this.#held.extendable()))) {
        this.#extendAt = Math.min(this.#extendAt, performance.now() + repeatPause(this.#extending));
      }
    }
  }

  /** Applies the time limit where no call of a handler does: in loops, and with manual acknowledgements. */
  #rejectOverdue(): void {
    const reason = overdueReason(this.timeLimitMs);
    const count = this.#held.rejectDue(performance.now(), { reason });
    if (count > 0) this.#log(`${reason}: rejected ${count} records of queue \`${this.#options.queue}\``);
  }

  /** Returns whether the outcome is known for all. */
  async #extendEach(receipts: Receipt[]): Promise<boolean> {
    let areKnown = true;
    for (const receipt of receipts) receipt.isInExtension = true;
    while (receipts.length > 0 && !this.#hasLeft) {
      if (!(await this.#extend(receipts.splice(0, CALL_RECORDS_MAX)))) areKnown = false;
    }
    return areKnown;
  }

  async #extend(taken: Receipt[]): Promise<boolean> {
    const [{ queue }, receipts] = [this.#options, taken.map(({ text }) => text)];
    const request = { queue, receipts, visibilityMs: BigInt(this.#visibilityMs), deadLetters: false };
    const patienceMs = Math.min(Math.max(this.#extensionMs, CALL_MIN_MS), CALL_MS);
    const failed = await this.#tell(this.#extending, service.extend, request, patienceMs);
    const refused = failed.filter((one) => !isUnknown(one));
    for (const { index } of refused) taken[index]!.isExtendable = false;
    for (const receipt of taken) receipt.isInExtension = false;
    this.#changes.notify();
    // The others were acknowledged meanwhile.
    const lost = refused.filter(({ index }) => taken[index]!.open > 0);
    if (lost.length > 0) {
      this.#log(
        `cannot extend the visibility timeout of ${lost.length} records of queue \`${queue}\`, so they may be ` +
          `processed twice: ${lost[0]!.message}`,
      );
    }
    return refused.length === failed.length;
  }

  /** Makes one attempt of a call with receipts. If the call fails, all of them have failed. */
  async #tell<Request extends { receipts: string[] }>(
    line: Line,
    method: Method<Request, ReceiptsResponse>,
    request: Request,
    patienceMs: number,
  ): Promise<FailedReceipt[]> {
    this.#unanswered += 1;
    const answer = await line.call(method, request, patienceMs);
    this.#unanswered -= 1;
    if ("response" in answer) {
      if (!answer.response.failed.some(isUnknown)) line.attempts.worked();
      return answer.response.failed;
    }
    const [{ error }, name] = [answer, method.path.split("/").at(-1)!];
    let failure = ReceiptFailure.RECEIPT_FAILURE_UNKNOWN;
    if (line.attempts.isFinal(error, performance.now())) {
      failure = ReceiptFailure.RECEIPT_FAILURE_INVALID;
      this.#log(`the cluster rejected the worker's ${name}, so records will be redelivered: ${error.message}`);
      this.#fail(error);
    } else if (errors.isTransient(error) && !this.#hasLeft) {
      this.#log(`the worker is retrying its ${name} on another node: ${error.message}`);
    }
    return request.receipts.map((_, index) => ({ index, failure, message: error.message }));
  }

  #log(message: string): void {
    this.#options.cluster.log(message);
  }
}

function isUnknown({ failure }: FailedReceipt): boolean {
  return failure === ReceiptFailure.RECEIPT_FAILURE_UNKNOWN;
}

/** Turns to the next node. Returns the time to wait before. */
function repeatPause(line: Line): number {
  return Math.min(line.attempts.nextPause(), REPEAT_MAX_MS);
}
