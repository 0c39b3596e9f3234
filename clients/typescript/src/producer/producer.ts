/** A producer: writes records to a stream, many at a time. */

import { performance } from "node:perf_hooks";

import { Cluster } from "../cluster.js";
import { forgetProducer, watchProducer } from "../ending.js";
import { InvalidRequestError, UnavailableError } from "../errors.js";
import { Forwarded } from "../forwarded.js";
import { checkNames, checkOptions } from "../options.js";
import type { Stats } from "../stats.js";
import { TimeSlice } from "../time-slice.js";
import { Admission } from "./admission.js";
import { Outbox, type Written } from "./outbox.js";
import { type NewRecord, toMessage } from "./record.js";
import { Sender } from "./sender.js";

const TIMEOUT_MAX_MS = 86_400_000;
/** A deadline comes closer when its record is sent, so the timer must not sleep for long. */
const EXPIRY_CHECK_MS = 60_000;
const FULL_WARNING_MS = 60_000;

/** Options of `Producer.close`. */
export interface CloseOptions {
  /** After this time, the records without a result fail. Default: they have their own timeout. */
  timeoutMs?: number | undefined;
}

/** Options of a producer. */
export interface ProducerOptions {
  /** Default: the cluster that the environment names. */
  cluster?: Cluster | undefined;
  /**
   * When a record without a result has failed: at most a day. Once it was sent, it has at most ten minutes, because the
   * cluster detects duplicates only for that long. Default: 30,000.
   */
  timeoutMs?: number | undefined;
  /** Records without a result that `ready` lets into memory. Default: 32 MiB. */
  bufferBytes?: number | undefined;
  /** What `send` does when the buffer is full: accept the record with a warning, or fail at once. Default: `wait`. */
  whenFull?: "wait" | "fail" | undefined;
}

/**
 * Writes records to a stream.
 *
 * ```ts
 * const producer = new Producer("orders");
 * const { shard, sequenceNumber } = await producer.send({ partitionKey: "customer 7", data: "hello" });
 * await producer.close();
 * ```
 *
 * Records of one partition key are written in the order of the `send` calls, and none is written twice, also when nodes
 * fail. Records that are sent while others are on their way leave together.
 */
export class Producer implements AsyncDisposable {
  readonly #timeoutMs: number;
  readonly #bufferBytes: number;
  readonly #whenFull: "wait" | "fail";
  readonly #outbox = new Outbox(() => this.#onSettled());
  readonly #sender: Sender;
  readonly #admission: Admission;
  /** For the end of the program. */
  readonly #busy = { flush: () => this.flush(), reportLoss: () => this.#reportLoss() };
  readonly #timeSlice = new TimeSlice();
  readonly #stream: string;
  readonly #log: (message: string) => void;
  /** The calls of `ready` that wait. */
  #waiting: (() => void)[] = [];
  #hasExpiryTimer = false;
  #isClosed = false;
  #warnAt = 0;

  /** Connects with the first record. */
  constructor(stream: string, options: ProducerOptions = {}) {
    checkNames({ stream });
    checkOptions("new Producer", options);
    const { cluster = new Cluster(), timeoutMs = 30_000, bufferBytes = 32 * 1024 * 1024, whenFull = "wait" } = options;
    if (!(timeoutMs >= 1 && timeoutMs <= TIMEOUT_MAX_MS)) {
      throw new InvalidRequestError(`\`timeoutMs\` must be 1 to ${TIMEOUT_MAX_MS}, but is ${timeoutMs}`);
    }
    if (!(bufferBytes >= 1)) throw new InvalidRequestError("`bufferBytes` must be at least 1");
    this.#stream = stream;
    this.#log = cluster.log;
    this.#timeoutMs = timeoutMs;
    this.#bufferBytes = bufferBytes;
    this.#whenFull = whenFull;
    this.#admission = new Admission(timeoutMs);
    this.#sender = new Sender(cluster, stream, this.#outbox, this.#admission);
  }

  /**
   * Writes a record. Resolves when it is stored on a majority of its replicas.
   *
   * To write many records, do not await each: await `ready` before `send`, or use `sendAll`.
   */
  send(record: NewRecord): Promise<Written> {
    return Forwarded.note(this.#send(record));
  }

  async #send(record: NewRecord): Promise<Written> {
    if (this.#isClosed) throw new InvalidRequestError("the producer is closed");
    const message = toMessage(record);
    if (this.#whenFull === "fail" && this.#outbox.bytes >= this.#bufferBytes) {
      throw new UnavailableError(
        `${this.#outbox.bytes} bytes of records are pending, and \`bufferBytes\` is ${this.#bufferBytes}: send the ` +
          "record later, or await `ready` first",
        { reason: "THROTTLED" },
      );
    }
    if (this.#outbox.bytes >= this.#bufferBytes) this.#warnOfOverflow();
    if (this.#outbox.bytes === 0) watchProducer(this.#busy);
    const written = this.#outbox.add(message, performance.now() + this.#timeoutMs);
    this.#scheduleExpiry();
    this.#sender.wake();
    return written;
  }

  /**
   * Writes the records of an array, a generator or a stream, and takes them no faster than the cluster. Resolves with
   * their number when all are written. After a failure it takes no more records, and throws the first error when the
   * others have their results.
   */
  sendAll(records: Iterable<NewRecord> | AsyncIterable<NewRecord>): Promise<number> {
    return Forwarded.note(this.#sendAll(records));
  }

  async #sendAll(records: Iterable<NewRecord> | AsyncIterable<NewRecord>): Promise<number> {
    let count = 0;
    const failures: unknown[] = [];
    for await (const record of records) {
      await this.ready();
      if (failures.length > 0) break;
      count += 1;
      this.#send(record).catch((error: unknown) => failures.push(error));
    }
    await this.flush();
    if (failures.length > 0) throw failures[0];
    return count;
  }

  /** Resolves when there is room in the buffer, and the network can deliver one more record in time. */
  async ready(): Promise<void> {
    if (this.#timeSlice.isOver()) await this.#timeSlice.renewed();
    while (!this.#hasRoom()) {
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
  }

  /** Resolves when all records that were sent before have their results. */
  async flush(): Promise<void> {
    await this.#outbox.flushed();
  }

  /** Waits for the results of all records, and closes the connection. Takes no more records. */
  async close(options?: CloseOptions): Promise<void> {
    // As a listener, this method gets other arguments, such as the name of a signal.
    const timeoutMs = options?.timeoutMs;
    checkOptions("close", { timeoutMs });
    this.#isClosed = true;
    const timer = setTimeout(() => this.#abandon(), Math.min(timeoutMs ?? Infinity, TIMEOUT_MAX_MS));
    await this.flush();
    clearTimeout(timer);
    this.#sender.close();
  }

  /** Closes the producer at the end of `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** The current state, for health checks and metrics. */
  stats(): Stats {
    const { bytes, settled, failures } = this.#outbox;
    return { ...this.#sender.monitor.stats(bytes), records: settled - failures, failures };
  }

  #hasRoom(): boolean {
    return this.#outbox.bytes < Math.min(this.#bufferBytes, this.#admission.bufferBytes + this.#outbox.stalledBytes);
  }

  #warnOfOverflow(): void {
    if (performance.now() < this.#warnAt) return;
    this.#warnAt = performance.now() + FULL_WARNING_MS;
    this.#log(
      `the producer of \`${this.#stream}\` has exceeded \`bufferBytes\` (${this.#bufferBytes}), and its memory is not ` +
        'bounded: await `ready` before each `send`, use `sendAll`, or set `whenFull: "fail"`',
    );
  }

  #abandon(): void {
    const message = `the producer was closed before the record was confirmed${this.#sender.monitor.cause}`;
    this.#outbox.fail("all", (perhapsApplied) => new UnavailableError(message, { reason: "TIMEOUT", perhapsApplied }));
  }

  #reportLoss(): void {
    const count = this.#outbox.count;
    this.#log(
      `the program exited before ${count} ${count === 1 ? "record" : "records"} of stream \`${this.#stream}\` had a ` +
        "result, so data may be lost: call `await producer.close()` before exiting",
    );
  }

  #onSettled(): void {
    if (this.#outbox.bytes === 0) forgetProducer(this.#busy);
    if (!this.#hasRoom()) return;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const resolve of waiting) resolve();
  }

  /** Keeps a timer for the oldest record. Later ones fail later. */
  #scheduleExpiry(): void {
    if (this.#hasExpiryTimer) return;
    const next = this.#outbox.nextDeadline;
    if (next === undefined) return;
    this.#hasExpiryTimer = true;
    // Answers that have arrived while the program was busy are read before `setImmediate`.
    const expire = (): unknown => setImmediate(() => this.#expire());
    setTimeout(expire, Math.min(Math.max(1, next - performance.now()), EXPIRY_CHECK_MS)).unref();
  }

  #expire(): void {
    const wasLeft = this.#outbox.expire(performance.now(), (request) => this.#sender.expired(request, this.#timeoutMs));
    if (wasLeft) this.#sender.leaveNode();
    this.#hasExpiryTimer = false;
    this.#scheduleExpiry();
  }
}
