/** Reading a stream without a consumer group: what it has, a part of it, or what comes from now on. */

import { Cluster } from "../cluster.js";
import { InvalidRequestError } from "../errors.js";
import { checkNames, checkOptions } from "../options.js";
import type { GroupStart } from "../proto/thalweg/v1/groups.js";
import type { FollowEnd } from "../proto/thalweg/v1/plain.js";
import { delayOf, ReadRecord } from "../record.js";
import type { Stats } from "../stats.js";
import { TimeSlice } from "../time-slice.js";
import { Reading } from "./reading.js";

const LAST_MAX = 100_000;

/** What `read` returns the records of. Without options, these are all that the stream has now, from the oldest on. */
export interface ReadOptions {
  /** Leaves out the records that arrived before this time. */
  start?: Date | undefined;
  /** Leaves out the records that arrived at this time or later. It may not be in the future. */
  end?: Date | undefined;
  /** Begins with this number of the newest records, at most 100,000. */
  last?: number | undefined;
  /**
   * Goes on with new records until the program leaves the loop. Without `start` and `last`, it begins with them. Default:
   * `false`.
   */
  follow?: boolean | undefined;
  /** Reads only this shard. Default: all. */
  shard?: number | undefined;
  /**
   * Whether records in which the Kinesis Producer Library has packed others come as they are in the stream. Otherwise the
   * packed ones come. Default: `false`.
   */
  wholeRecords?: boolean | undefined;
  /** Default: the cluster that the environment names. */
  cluster?: Cluster | undefined;
  /**
   * The time without an answer after which reading fails. With `follow`, this holds until it has begun: later it connects
   * again for as long as it takes. Default: 10,000.
   */
  timeoutMs?: number | undefined;
  /** Ends reading. With `follow`, the loop ends; otherwise it throws the reason of the signal, since records are missing. */
  signal?: AbortSignal | undefined;
}

/**
 * Reads a stream without a consumer group.
 *
 * ```ts
 * for await (const record of read("orders", { last: 100 })) {
 *   console.log(record.partitionKey, record.data.toString());
 * }
 * ```
 */
export function read(stream: string, options: ReadOptions = {}): Reader {
  checkNames({ stream });
  checkOptions("read", options);
  const { start, end, last, follow = false, shard, wholeRecords = false, timeoutMs = 10_000, signal } = options;
  if (last !== undefined && (last < 1 || last > LAST_MAX)) {
    throw new InvalidRequestError(`\`last\` is ${last}, but must be 1 to 100,000: use \`start\` for more records`);
  }
  if (last !== undefined && start !== undefined) {
    throw new InvalidRequestError("`start` and `last` both set the start position: use only one of them");
  }
  if (follow && end !== undefined) {
    throw new InvalidRequestError(
      "`follow` reads indefinitely and cannot be combined with `end`: use only one of them",
    );
  }
  if (start !== undefined && end !== undefined && end < start) {
    throw new InvalidRequestError(
      `\`end\` (${end.toISOString()}) is before \`start\` (${start.toISOString()}): swap them`,
    );
  }
  if (!(timeoutMs > 0)) throw new InvalidRequestError("`timeoutMs` must be above 0");
  const request = {
    streamName: stream,
    // A node of an earlier version does not know `last`, and must not send everything.
    start: startAt(start, follow || last !== undefined),
    exactStart: start !== undefined && start.getTime() > Date.now(),
    shard,
    positions: [],
    streamId: 0n,
    wholeRecords,
    last: last ?? 0,
    end: follow ? undefined : endAt(end),
    filter: "",
  };
  return new Reader(new Reading(options.cluster ?? new Cluster(), request, timeoutMs), signal);
}

/**
 * The records that `read` returns, for one loop. Records of one partition key come in the order in which they were
 * written. If a connection breaks, reading goes on at another node, and no record is missing or comes twice. Some MiB are
 * read ahead at most.
 */
export class Reader implements AsyncIterableIterator<ReadRecord, undefined>, AsyncDisposable {
  readonly #reading: Reading;
  readonly #records: AsyncGenerator<ReadRecord, undefined>;
  /** A signal may live as long as the program. Its listener would keep the reader in memory. */
  readonly #ignoreSignal: () => void;

  /** @internal */
  constructor(reading: Reading, signal: AbortSignal | undefined) {
    this.#reading = reading;
    this.#records = this.#iterate();
    const abort = (): void => reading.close(reading.follows ? undefined : { error: signal?.reason });
    this.#ignoreSignal = () => signal?.removeEventListener("abort", abort);
    if (signal?.aborted) abort();
    else signal?.addEventListener("abort", abort, { once: true });
  }

  /**
   * Resolves when reading has begun: the loop gets the records that are written from then on. Rejects if it cannot begin,
   * for example because there is no such stream. Not needed before a loop.
   */
  async ready(): Promise<void> {
    await this.#reading.begun();
  }

  /** The current state, for health checks and metrics. */
  stats(): Stats {
    return this.#reading.stats();
  }

  /** The next record. */
  next(): Promise<IteratorResult<ReadRecord, undefined>> {
    return this.#records.next();
  }

  /** Ends reading at once. Called by `for await` when the program leaves the loop. */
  async return(): Promise<IteratorResult<ReadRecord, undefined>> {
    // Otherwise, a `next` that waits for a record would delay the end.
    this.close();
    return await this.#records.return(undefined);
  }

  /** Ends reading at once, and with it a loop that waits for a record. */
  close(): void {
    this.#ignoreSignal();
    this.#reading.close();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Closes the reader at the end of `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }

  async *#iterate(): AsyncGenerator<ReadRecord, undefined> {
    const timeSlice = new TimeSlice();
    try {
      for (;;) {
        const response = await this.#reading.take();
        if (response === undefined) return undefined;
        // All are of the shard of the first position.
        const { shard } = response.positions[0]!;
        for (const record of response.records) {
          if (timeSlice.isOver()) await timeSlice.renewed();
          yield new ReadRecord(record, delayOf(record, response), shard);
        }
      }
    } finally {
      this.close();
    }
  }
}

function startAt(time: Date | undefined, atLatest: boolean): GroupStart {
  if (time !== undefined) return { at: { $case: "atTimestampMs", value: millisOf(time) } };
  return { at: atLatest ? { $case: "latest", value: true } : { $case: "trimHorizon", value: true } };
}

function endAt(time: Date | undefined): FollowEnd {
  const at = time === undefined ? { $case: "now" as const, value: true } : undefined;
  return { at: at ?? { $case: "atTimestampMs", value: millisOf(time!) }, positions: [] };
}

function millisOf(time: Date): bigint {
  return BigInt(Math.max(0, time.getTime()));
}
