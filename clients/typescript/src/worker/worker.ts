/**
 * A worker: gives the records of its shards, or of a queue, to the program, in a loop or by calling a handler.
 *
 * Holds: a record is delivered again until it is acknowledged.
 */

import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";

import { Cluster } from "../cluster.js";
import { unlessEnding, watchWorker } from "../ending.js";
import { InvalidRequestError } from "../errors.js";
import { Forwarded } from "../forwarded.js";
import { Monitor } from "../monitor.js";
import { checkHandler, checkNames, checkOptions } from "../options.js";
import { HIDDEN_MAX_MS, RECEIVES_MAX, refuseForQueue, VISIBILITY_MIN_MS, within } from "../queue/options.js";
import { TimeLimit } from "../queue/time-limit.js";
import { type QueueOptions, QueueWork } from "../queue/work.js";
import type { Stats } from "../stats.js";
import { TimeSlice } from "../time-slice.js";
import { handleInTrace } from "../tracing.js";
import { refusingCallbacks } from "./callbacks.js";
import type { ShardEvent } from "./event.js";
import { Lanes } from "./lanes.js";
import { inventMember } from "./member.js";
import { Membership } from "./membership.js";
import type { Order } from "./order.js";
import type { StreamRecord } from "./record.js";
import { finishResult, isMisuse } from "./result.js";
import { Shards } from "./shards.js";

/** How long `close` waits for handlers. Containers are often killed after 30 s. */
const HANDLING_MAX_MS = 25_000;
/** After this time, the log tells why a worker that a signal stops has not left. */
const EXPLAIN_MS = 3_000;
const WAIT_MAX_MS = 86_400_000;

/** A record for the program. */
interface Delivery {
  readonly record: StreamRecord;
}

/** Where records wait for the program. */
interface Supply {
  take(most: number): Delivery[];
  /** Lets the records follow that have to wait for this one. */
  free?(delivery: Delivery): void;
}

/** Options of a worker. */
export interface WorkerOptions {
  /** Default: the cluster that the environment names. */
  cluster?: Cluster | undefined;
  /**
   * The worker's name, unique in the group. If a worker keeps it when it restarts, it gets its shards back. Default: a
   * new name for each worker, with those of the host and of the process.
   */
  member?: string | undefined;
  /**
   * Whether a record counts as handled when the loop goes on or the handler returns. Otherwise the program calls
   * `record.ack()`. Default: `true`.
   */
  autoAck?: boolean | undefined;
  /**
   * Most bytes of records that are delivered and not acknowledged. It bounds the memory, and the records that come twice
   * after a failure. Default: 8 MiB.
   */
  maxUnackedBytes?: number | undefined;
  /** Most shards that the worker gets. Default: no limit. */
  maxShards?: number | undefined;
  /**
   * Whether records in which the Kinesis Producer Library has packed others come as they are in the stream. Otherwise the
   * packed ones come. Default: `false`.
   */
  wholeRecords?: boolean | undefined;
  /**
   * When the worker gives up if it has not reached any node. Once it has, it connects again for as long as it takes.
   * Default: 10,000.
   */
  connectTimeoutMs?: number | undefined;
  /** Stops the worker in order, as `stop` does. */
  signal?: AbortSignal | undefined;
  /**
   * Whether SIGINT and SIGTERM stop the worker, so that other workers get its shards at once. If the program has no
   * listener of its own, they end it then, as always. Default: `true`.
   */
  stopOnSignal?: boolean | undefined;
  /**
   * With `false`, the first SIGINT or SIGTERM only stops the workers, so that the code after `await worker.run(…)` runs.
   * The program then has to close its producers and servers. Default: `true`.
   */
  exitOnSignal?: boolean | undefined;
  /**
   * Whether `group` names a queue, where any worker gets any record. The worker creates it if it is missing. `member`,
   * `maxShards` and `order` have no meaning then. Default: `false`.
   */
  queue?: boolean | undefined;
  /**
   * After this time, the records of a queue come again if their worker has died or its event loop is blocked. Otherwise
   * the worker extends it. Default: that of the queue, which is 30,000 for a new one.
   */
  visibilityMs?: number | undefined;
  /** After so many receives, a record of a new queue becomes a dead letter; with 0, never. Default: 6. */
  maxReceives?: number | undefined;
  /**
   * After this time, a job of a queue fails, and `record.signal` is aborted. A handler that ignores this runs on without
   * effect on the job. Default: that of the queue, if it has one.
   */
  timeLimitMs?: number | undefined;
  /**
   * Is called and awaited before the first and after the last record of each shard. A program that collects records has to
   * acknowledge them when their shard is revoked or has ended. An error stops the worker.
   */
  onShard?: ((event: ShardEvent) => unknown) | undefined;
}

/** How `Worker.run` calls its handler. */
export interface RunOptions {
  /** Most handlers at the same time. Default: 16. */
  concurrency?: number | undefined;
  /**
   * With `shard`, the records of a shard are handled one after the other. With `key`, only those of the same partition
   * key are. Default: `shard`.
   */
  order?: Order | undefined;
}

/** How `Worker.runBatches` calls its handler. */
export interface RunBatchesOptions {
  /** Most handlers at the same time. Default: 16. */
  concurrency?: number | undefined;
  /** Most records of a batch. Default: 1,000. */
  maxRecords?: number | undefined;
  /**
   * How long a batch waits until its shard has `maxRecords`. The wait also ends when the shard ends or is revoked, when the
   * worker stops, and when `maxUnackedBytes` is exhausted. Default: 0.
   */
  maxWaitMs?: number | undefined;
  /**
   * With `shard`, a batch has the records of a shard, and its batches are handled one after the other. With `key`, the
   * same holds for a partition key. Default: `shard`.
   */
  order?: Order | undefined;
}

/**
 * Reads a stream as a member of a consumer group. The cluster chooses its shards and keeps its positions.
 *
 * ```ts
 * for await (const record of new Worker("orders", "billing")) {
 *   console.log(record.partitionKey, record.data.toString());
 * }
 * ```
 *
 * A record is acknowledged when the loop asks for the next one. If the loop ends by `break` or an error, its last record
 * is delivered again, to this or another worker.
 *
 * With `queue: true`, any worker gets any record, in no order. A record whose handler throws an error comes again later
 * while the worker goes on, and in the end becomes a dead letter.
 */
export class Worker implements AsyncIterable<StreamRecord>, AsyncDisposable {
  readonly #options;
  readonly #autoAck: boolean;
  readonly #queueOptions: QueueOptions | undefined;
  #hasBegun = false;
  #source: Membership | QueueWork | undefined;
  /** The error that has stopped the worker. */
  #failure: { error: unknown } | undefined;
  #isStopping = false;
  /** Whether no more records are handed out. */
  #hasEnded = false;
  #left: Promise<void> | undefined;
  /** A signal may live as long as the program. Its listener would keep the closed worker in memory. */
  readonly #ignoreSignal: () => void;
  readonly #stopOnSignal: boolean;
  readonly #exitOnSignal: boolean;
  #ignoreEnd = (): void => undefined;
  /** Resolves when all handlers of `run` have returned, if it works. */
  #handled: Promise<void> | undefined;
  /** Calls of the handler whose writes have no outcome yet. */
  #unstored = 0;
  /** Whether a handler is being called, up to its first `await`. */
  #isCalling = false;
  /** Called when the worker has left its group. */
  #onLeft = (): void => undefined;
  /** Looks for records again. */
  #wake = (): void => undefined;
  readonly #timeSlice = new TimeSlice(
    () => this.#source?.isSending ?? false,
    () => this.#wake(),
  );

  /** Joins the group when the loop or the handler begins. */
  constructor(stream: string, group: string, options: WorkerOptions = {}) {
    checkNames({ stream, group });
    checkOptions("new Worker", options);
    const { cluster = new Cluster(), connectTimeoutMs = 10_000 } = options;
    const join = {
      streamName: stream,
      group,
      member: options.member ?? inventMember(),
      maxUnackedBytes: BigInt(atLeast(1, "maxUnackedBytes", options.maxUnackedBytes ?? 8 * 1024 * 1024)),
      maxShards: atLeast(0, "maxShards", options.maxShards ?? 0),
      wholeRecords: options.wholeRecords ?? false,
      oneProcess: options.member === undefined,
      opensBatches: false,
      heartbeats: true,
      flushes: true,
      acceptsLargeHeaders: true,
    };
    const monitor = new Monitor("worker", cluster.log);
    const shards = new Shards(() => this.#wake(), options.onShard);
    this.#options = { cluster, join, connectTimeoutMs, monitor, shards };
    const { visibilityMs, maxReceives, timeLimitMs } = options;
    if (options.queue) {
      refuseForQueue({ member: options.member, maxShards: options.maxShards, onShard: options.onShard });
      this.#queueOptions = {
        cluster,
        monitor,
        isPaused: () => shards.areAllPaused,
        stream,
        queue: group,
        visibilityMs: within(VISIBILITY_MIN_MS, HIDDEN_MAX_MS, "visibilityMs", visibilityMs),
        maxReceives: within(0, RECEIVES_MAX, "maxReceives", maxReceives),
        timeLimitMs: within(1, HIDDEN_MAX_MS, "timeLimitMs", timeLimitMs),
        maxUnackedBytes: Number(join.maxUnackedBytes),
        wholeRecords: join.wholeRecords,
        connectTimeoutMs,
      };
    } else if (visibilityMs !== undefined || maxReceives !== undefined || timeLimitMs !== undefined) {
      throw new InvalidRequestError(
        "`visibilityMs`, `maxReceives` and `timeLimitMs` apply only to queues: add `queue: true`",
      );
    }
    this.#autoAck = options.autoAck ?? true;
    this.#stopOnSignal = options.stopOnSignal ?? true;
    this.#exitOnSignal = options.exitOnSignal ?? true;
    if (options.signal?.aborted) this.stop();
    const [signal, stop] = [options.signal, (): void => this.stop()];
    signal?.addEventListener("abort", stop, { once: true });
    this.#ignoreSignal = () => signal?.removeEventListener("abort", stop);
  }

  /** The records of all shards of this worker, until it stops. At the end of the loop, the worker leaves the group. */
  [Symbol.asyncIterator](): AsyncIterator<StreamRecord, undefined> {
    const records = this.#iterate(this.#start(undefined));
    return {
      next: () => records.next(),
      return: () => {
        // An iterator does not learn whether `break` or an error has ended the loop.
        if (!this.#isStopping) this.#options.monitor.died("the program has left its loop");
        // Otherwise, a `next` that waits for a record would delay the end.
        this.stop();
        return records.return(undefined);
      },
    };
  }

  /**
   * Calls `handle` for each record, until the worker stops. Then it leaves the group.
   *
   * If `handle` throws an error, the worker stops, and `run` throws it when the other handlers have returned. The record
   * is delivered again. In a queue, the error gives the record back, and the worker goes on.
   */
  async run(handle: (record: StreamRecord) => unknown, options: RunOptions = {}): Promise<void> {
    checkHandler(handle);
    if (this.#autoAck) handle = refusingCallbacks(handle);
    checkOptions("run", options);
    const { concurrency = 16, order } = options;
    await this.#handleAll(([delivery]) => handleInTrace(handle, delivery!.record), order, 1, concurrency);
  }

  /**
   * As `run`, with several records at a time: those of one shard or, with `order: "key"`, of one partition key that have
   * arrived, in order. They are acknowledged when `handle` returns. In a queue, they are any that are visible, and an
   * error gives back all that have no outcome yet. A record's last retry, and any after its first, is a batch by
   * itself.
   */
  async runBatches(
    handle: (records: readonly StreamRecord[]) => unknown,
    options: RunBatchesOptions = {},
  ): Promise<void> {
    checkHandler(handle);
    if (this.#autoAck) handle = refusingCallbacks(handle);
    checkOptions("runBatches", options);
    const { concurrency = 16, maxRecords = 1_000, maxWaitMs = 0, order } = options;
    if (this.#queueOptions !== undefined && maxWaitMs > 0) refuseForQueue({ maxWaitMs });
    within(0, WAIT_MAX_MS, "maxWaitMs", maxWaitMs);
    if (!this.#hasBegun) Object.assign(this.#options.shards, { maxRecords, maxWaitMs });
    const handleBatch = (batch: Delivery[]): unknown => handle(batch.map((delivery) => delivery.record));
    await this.#handleAll(handleBatch, order, atLeast(1, "maxRecords", maxRecords), concurrency);
  }

  /** Hands out no further records of these shards; without any, of all. The worker keeps its shards. */
  pause(...shards: number[]): void {
    this.#setPaused(shards, true);
  }

  /** Undoes `pause` for these shards; without any, for all. */
  resume(...shards: number[]): void {
    this.#setPaused(shards, false);
  }

  /** The current state, for health checks and metrics. */
  stats(): Stats {
    return this.#options.monitor.stats(this.#queue?.bufferedBytes);
  }

  /**
   * Ends the loop or `run` after the records that are being handled. With `order: "key"`, the earlier records of their
   * shards are handled too, so that none comes twice.
   */
  stop(): void {
    this.#isStopping = true;
    this.#source?.stop();
    this.#wake();
  }

  /**
   * Leaves the group, so that other members get the shards at once. Acknowledgements are saved before. Only needed if the
   * worker is neither in a `for await` loop nor in `run`: these do it at their end. While `run` works, it waits for the
   * handlers for up to 25 s. A handler calls `stop` instead.
   */
  async close(): Promise<void> {
    if (this.#handled !== undefined) {
      this.stop();
      // It would wait for itself. `run` leaves the group at its end.
      if (this.#isCalling) return;
      const isLate = await Promise.race([
        this.#handled.then(() => false),
        sleep(HANDLING_MAX_MS, true, { ref: false }),
      ]);
      if (isLate) {
        this.#options.cluster.log(
          `\`close\` timed out after waiting ${HANDLING_MAX_MS / 1000} s for handlers, so their records will be ` +
            "redelivered",
        );
      }
    }
    this.#left ??= this.#leave();
    await this.#left;
    await unlessEnding();
  }

  /** Closes the worker at the end of `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #setPaused(shards: number[], isPaused: boolean): void {
    if (this.#queueOptions !== undefined) refuseForQueue({ shards: shards[0] });
    for (const shard of shards) atLeast(0, "shard", shard);
    this.#options.shards.setPaused(shards, isPaused);
    this.#source?.applyPauses();
    this.#wake();
  }

  async #leave(): Promise<void> {
    this.#end();
    this.#ignoreSignal();
    await this.#source?.leave();
    this.#ignoreEnd();
    this.#onLeft();
  }

  /** Leaves when the records that are being handled are done. */
  async #leaveWhenHandled(): Promise<void> {
    const left = new Promise<void>((resolve) => (this.#onLeft = resolve));
    this.stop();
    const note = "the worker will stop when its handlers have returned; a second signal exits immediately";
    const timer = setTimeout(() => this.#options.cluster.log(note), EXPLAIN_MS);
    await left;
    clearTimeout(timer);
  }

  /** Ends the loop or `run` without further records. */
  #end(): void {
    this.#hasEnded = true;
    this.stop();
  }

  get #queue(): QueueWork | undefined {
    return this.#source instanceof QueueWork ? this.#source : undefined;
  }

  #start(order: Order | undefined): Supply {
    if (this.#queueOptions !== undefined) refuseForQueue({ order });
    if (this.#hasBegun) {
      throw new InvalidRequestError("the worker has already been started: create a new one for each loop or `run`");
    }
    this.#hasBegun = true;
    const lanes = new Lanes(order ?? "shard");
    if (!this.#isStopping) {
      const onArrival = (): void => this.#wake();
      this.#source =
        this.#queueOptions === undefined
          ? new Membership({ ...this.#options, lanes })
          : new QueueWork(this.#queueOptions, onArrival);
      if (this.#stopOnSignal) {
        this.#ignoreEnd = watchWorker({
          exitOnSignal: this.#exitOnSignal,
          stop: () => this.stop(),
          leave: () => this.#leaveWhenHandled(),
        });
      }
      this.#source.ended.catch((error: unknown) => {
        this.#noteFailure(error);
        this.stop();
      });
    }
    return this.#queue ?? lanes;
  }

  async *#iterate(supply: Supply): AsyncGenerator<StreamRecord, undefined> {
    try {
      const { shards } = this.#options;
      while (!this.#isStopping || this.#queue?.hasWaiting || (shards.hasEvents && !this.#hasEnded)) {
        if (this.#timeSlice.isOver()) {
          await this.#timeSlice.renewed();
          continue;
        }
        const notify = shards.takeEvent();
        if (notify !== undefined) {
          await notify();
          continue;
        }
        const [delivery] = supply.take(1);
        this.#queue?.want(delivery === undefined ? 1 : 0);
        if (delivery === undefined) {
          await new Promise<void>((resolve) => (this.#wake = resolve));
          continue;
        }
        yield delivery.record;
        if (this.#autoAck) delivery.record.ack();
        supply.free?.(delivery);
      }
      if (this.#failure !== undefined) throw this.#failure.error;
      return undefined;
    } catch (error) {
      this.#noteFailure(error);
      throw error;
    } finally {
      await this.close();
    }
  }

  /** Notes the error that stops the worker. */
  #noteFailure(error: unknown): void {
    this.#failure ??= { error };
    this.#options.monitor.died(error instanceof Error ? `${error.name}: ${error.message}` : inspect(error));
  }

  #onFailure(batch: Delivery[], error: unknown): void {
    this.#options.monitor.failures += batch.length;
    if (this.#queue === undefined || isMisuse(error)) {
      this.#noteFailure(error);
      this.#end();
      return;
    }
    const { sequenceNumber, shard, receiveCount } = batch[0]!.record;
    const others = batch.length > 1 ? ` and ${batch.length - 1} more` : "";
    this.#options.cluster.log(
      `the handler failed for record ${sequenceNumber} of shard ${shard} (receive ${receiveCount})${others}: ` +
        inspect(error),
    );
    for (const { record } of batch)
      record.retry(error instanceof Error || typeof error === "string" ? error : inspect(error));
  }

  #call(handle: (batch: Delivery[]) => unknown, batch: Delivery[], writes: Forwarded): unknown {
    this.#isCalling = true;
    try {
      return this.#autoAck ? writes.collect(() => handle(batch)) : handle(batch);
    } finally {
      this.#isCalling = false;
    }
  }

  /** Acknowledges records as soon as their writes are stored. The next handler does not wait for that. */
  #acknowledge(batch: Delivery[], writes: Forwarded): void {
    const ack = (): void => batch.forEach(({ record }) => record.ack());
    if (writes.areStored) {
      ack();
      return;
    }
    this.#unstored += 1;
    void writes
      .stored()
      .then(ack, (error: unknown) => this.#onFailure(batch, error))
      .finally(() => {
        this.#unstored -= 1;
        this.#wake();
      });
  }

  async #handleAll(
    handle: (batch: Delivery[]) => unknown,
    order: Order | undefined,
    most: number,
    concurrency: number,
  ): Promise<void> {
    atLeast(1, "concurrency", concurrency);
    const supply = this.#start(order);
    const timeLimit = new TimeLimit(concurrency);
    let running = 0;
    const { shards } = this.#options;
    const notifyNext = async (notify: () => Promise<void>): Promise<void> => {
      running += 1;
      await notify().catch((error: unknown) => this.#onFailure([], error));
      running -= 1;
      this.#wake();
    };
    const handleNext = async (batch: Delivery[]): Promise<void> => {
      const { shard } = batch[0]!.record;
      shards.countHandlers(shard, 1);
      shards.beginCall(batch);
      const writes = new Forwarded();
      const call = (): unknown => this.#call(handle, batch, writes);
      const limitMs = this.#queue?.timeLimitMs ?? 0;
      try {
        if (limitMs > 0) {
          const records = batch.map(({ record }) => record);
          await timeLimit.call(async () => finishResult(await call()), records, limitMs);
        } else {
          const result = await call();
          if (result !== undefined) await finishResult(result);
        }
        if (this.#autoAck) this.#acknowledge(batch, writes);
      } catch (error) {
        // Before the lane is free: its next record must not be handled before this one.
        this.#onFailure(batch, error);
      }
      shards.endCall(batch);
      shards.countHandlers(shard, -1);
      writes.end();
      supply.free?.(batch[0]!);
      running -= 1;
      this.#wake();
    };
    this.#handled = new Promise<void>((resolve) => {
      this.#wake = () => {
        const size = this.#queue?.timeLimitMs ? Math.min(most, timeLimit.batchLimit.records) : most;
        let isYielding = false;
        while (!this.#hasEnded && running < concurrency) {
          // The next slice calls this function again.
          isYielding = this.#timeSlice.isOver();
          if (isYielding) break;
          const notify = shards.takeEvent();
          if (notify !== undefined) {
            void notifyNext(notify);
            continue;
          }
          const batch = supply.take(size);
          if (batch.length === 0) break;
          running += 1;
          void handleNext(batch);
        }
        this.#queue?.want((concurrency - running) * size);
        // No lane is taken then, so no record waits for another one.
        if (this.#isStopping && !isYielding && running === 0 && this.#unstored === 0) resolve();
      };
    });
    this.#wake();
    await this.#handled;
    this.#handled = undefined;
    await this.close();
    if (this.#failure !== undefined) throw this.#failure.error;
  }
}

function atLeast(least: number, name: string, value: number): number {
  if (!Number.isSafeInteger(value) || value < least) {
    throw new InvalidRequestError(`\`${name}\` must be a whole number of at least ${least}, but is ${value}`);
  }
  return value;
}
