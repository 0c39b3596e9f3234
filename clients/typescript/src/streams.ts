/** Creating, describing, scaling and deleting streams. */

import { performance } from "node:perf_hooks";
import { setTimeout as sleep } from "node:timers/promises";

import { type AdminOptions, type CallOptions, Calls } from "./calls.js";
import { AlreadyExistsError, copy, ThalwegError, UnavailableError } from "./errors.js";
import { checkNames, checkOptions, checkShards } from "./options.js";
import { StreamServiceService as service, type StreamSummary, StreamStatus } from "./proto/thalweg/v1/stream.js";

/** How long the shards of a new stream may take to choose their leaders. */
const CREATION_MAX_MS = 60_000;
const CREATION_POLL_MS = 50;
/** How far the clock of this machine may be from those of the nodes. */
const CLOCK_DIFFERENCE_MAX_MS = 60_000;

/** A stream. */
export interface Stream {
  name: string;
  state: "creating" | "active" | "updating" | "deleting" | "unknown";
  /** Number of shards that take records. */
  shards: number;
  /** How many copies of each record the cluster keeps. */
  replication: number;
  /** How long records stay readable. */
  retentionHours: number;
  /** Most bytes of one record, data and partition key together. */
  maxRecordBytes: number;
  created: Date;
}

/** Settings of a new stream. */
export interface CreateStreamOptions extends CallOptions {
  /** Default: 1. */
  shards?: number | undefined;
  /** Default: 3. With fewer nodes, the others follow when there are more. */
  replication?: number | undefined;
  /** 24 to 8,760. Default: 24. */
  retentionHours?: number | undefined;
  /** Most bytes of one record, data and partition key together: 1 KiB to 10 MiB. Default: 1 MiB. */
  maxRecordBytes?: number | undefined;
}

/** The streams of a cluster. */
export class Streams {
  readonly #calls: Calls;

  constructor(options: AdminOptions = {}) {
    checkOptions("new Streams", options);
    this.#calls = new Calls(options);
  }

  /** Creates a stream. Resolves when it takes records. */
  async create(name: string, options: CreateStreamOptions = {}): Promise<Stream> {
    checkNames({ name });
    checkOptions("create of a stream", options);
    const request = {
      name,
      shardCount: options.shards ?? 0,
      replication: options.replication ?? 0,
      retentionHours: options.retentionHours ?? 0,
      durability: 0,
      recordBytesMax: options.maxRecordBytes ?? 0,
      settings: undefined,
      kinesisRules: false,
    };
    const began = Date.now();
    const { signal } = options;
    try {
      const { stream } = await this.#calls.call(service.createStream, request, { signal });
      return await this.#whenCreated(toStream(stream!), { signal });
    } catch (error) {
      if (!(error instanceof AlreadyExistsError && error.perhapsApplied)) throw error;
      // An earlier attempt of this call may have made the stream, and its answer was lost.
      const existing = await this.describe(name, { signal }).catch(afterCreation);
      if (existing.created.getTime() < began - CLOCK_DIFFERENCE_MAX_MS) throw copy(error, false);
      return this.#whenCreated(existing, { signal });
    }
  }

  async #whenCreated(stream: Stream, options: CallOptions): Promise<Stream> {
    const deadline = performance.now() + CREATION_MAX_MS;
    let now = stream;
    while (now.state === "creating") {
      if (performance.now() > deadline) {
        throw new UnavailableError(
          `stream \`${stream.name}\` exists, but still does not accept records after ${CREATION_MAX_MS / 1000} s: ` +
            "check that all nodes are running; `describe` shows when it is ready",
          { reason: "TIMEOUT", perhapsApplied: true },
        );
      }
      await sleep(CREATION_POLL_MS);
      now = await this.describe(stream.name, options).catch(afterCreation);
    }
    return now;
  }

  /** Returns the state and the settings of a stream. */
  async describe(name: string, options: CallOptions = {}): Promise<Stream> {
    checkNames({ name });
    checkOptions("the call", options);
    return toStream((await this.#calls.call(service.describeStream, { name }, options)).stream!);
  }

  /** Returns all streams, ordered by name. */
  async list(options: CallOptions = {}): Promise<Stream[]> {
    checkOptions("the call", options);
    const streams: Stream[] = [];
    let pageToken = "";
    do {
      const page = await this.#calls.call(service.listStreams, { pageSize: 1_000, pageToken }, options);
      streams.push(...page.streams.map(toStream));
      pageToken = page.nextPageToken;
    } while (pageToken !== "");
    return streams;
  }

  /**
   * Begins to split and merge shards until the stream has this number of them. Producers and workers go on meanwhile;
   * `describe` shows the number that is reached.
   */
  async scale(name: string, shards: number, options: CallOptions = {}): Promise<void> {
    checkNames({ name });
    checkShards(shards);
    checkOptions("the call", options);
    const request = { name, targetShardCount: shards, kinesisRules: false, streamId: 0n };
    await this.#calls.call(service.updateShardCount, request, options);
  }

  /** Deletes a stream, its records and its consumer groups. */
  async delete(name: string, options: CallOptions = {}): Promise<void> {
    checkNames({ name });
    checkOptions("the call", options);
    const request = { name, withConsumers: false, streamId: 0n };
    const wasDone = { after: "STREAM_NOT_FOUND", response: {} };
    await this.#calls.call(service.deleteStream, request, options, { wasDone });
  }
}

const STATES: Readonly<Partial<Record<StreamStatus, Stream["state"]>>> = {
  [StreamStatus.STREAM_STATUS_CREATING]: "creating",
  [StreamStatus.STREAM_STATUS_ACTIVE]: "active",
  [StreamStatus.STREAM_STATUS_UPDATING]: "updating",
  [StreamStatus.STREAM_STATUS_DELETING]: "deleting",
};

function toStream(summary: StreamSummary): Stream {
  return {
    name: summary.name,
    state: STATES[summary.status] ?? "unknown",
    shards: summary.openShardCount,
    replication: summary.replication,
    retentionHours: summary.retentionHours,
    maxRecordBytes: summary.recordBytesMax,
    created: new Date(Number(summary.createdMs)),
  };
}

/** Throws the error of a call that has followed a creation, which may have succeeded. */
function afterCreation(error: unknown): never {
  throw error instanceof ThalwegError ? copy(error, true) : error;
}
