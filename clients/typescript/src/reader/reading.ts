/**
 * Reads a stream by one Follow call after the other.
 *
 * Holds: a call goes on exactly after the last response of the earlier ones.
 */

import { performance } from "node:perf_hooks";
import { setTimeout as sleep } from "node:timers/promises";

import { Attempts } from "../attempts.js";
import { PAUSE_MAX_MS } from "../backoff.js";
import type { Cluster } from "../cluster.js";
import type { Connection } from "../connection.js";
import { CONNECT_TIMEOUT_MS, DuplexCall } from "../duplex-call.js";
import * as errors from "../errors.js";
import { Monitor } from "../monitor.js";
import {
  type FollowPosition,
  type FollowRequest,
  type FollowResponse,
  PlainRecordServiceService,
} from "../proto/thalweg/v1/plain.js";
import { Route } from "../route.js";
import type { Stats } from "../stats.js";
import { Gate } from "./gate.js";

/**
 * How long a node may look for the place where reading begins, if it answers PINGs: many of the newest records take time.
 */
const BEGIN_MS = 60_000;
/** Most bytes of records that wait for the program before the node has to wait too. */
const WAITING_BYTES_MAX = 1024 * 1024;

export class Reading {
  readonly #cluster: Cluster;
  readonly #monitor: Monitor;
  readonly #request: FollowRequest;
  readonly #timeoutMs: number;
  /** How far each shard was read. */
  readonly #positions = new Map<number, FollowPosition>();
  /** Those that the program has not taken. */
  readonly #responses: FollowResponse[] = [];
  #waitingBytes = 0;
  #call: DuplexCall<FollowRequest, FollowResponse> | undefined;
  #gate = new Gate();
  readonly #closing = new AbortController();
  /** Whether all is read, or `#failure` has ended the reading. */
  #hasEnded = false;
  #failure: { error: unknown } | undefined;
  #hasStarted = false;
  /** Whether the present call has brought the reading forward. */
  #hasAdvanced = false;
  /** Since when the nodes owe an answer. The time in which the program handles records does not count. */
  #waitingSince = 0;
  #timer: NodeJS.Timeout | undefined;
  /** Wake what waits for a change. */
  #waiting: (() => void)[] = [];

  /**
   * Reads what `request` describes. Gives up if no node answers for `timeoutMs`. If it follows the stream and has begun,
   * it tries for as long as it takes.
   */
  constructor(cluster: Cluster, request: FollowRequest, timeoutMs: number) {
    this.#cluster = cluster;
    this.#request = request;
    this.#monitor = new Monitor(`reader of \`${request.streamName}\``, cluster.log);
    this.#timeoutMs = timeoutMs;
  }

  /** The current state, for health checks and metrics. */
  stats(): Stats {
    return this.#monitor.stats(this.#waitingBytes);
  }

  get follows(): boolean {
    return this.#request.end === undefined;
  }

  /** Resolves when the records to read are determined, or when the reading was closed before. */
  async begun(): Promise<void> {
    this.#start();
    while (!this.#hasBegun && !this.#hasEnded) await this.#change();
    if (!this.#hasBegun && this.#failure !== undefined) throw this.#failure.error;
  }

  /** The next response with records; `undefined` when all is read. */
  async take(): Promise<FollowResponse | undefined> {
    this.#start();
    while (this.#responses.length === 0) {
      if (this.#failure !== undefined) throw this.#failure.error;
      if (this.#hasEnded) return undefined;
      await this.#change();
    }
    const response = this.#responses.shift()!;
    const hadRoom = this.#hasRoom();
    this.#waitingBytes -= bytesOf(response);
    if (!hadRoom && this.#hasRoom()) {
      this.#waitingSince = performance.now();
      this.#gate.isOpen = true;
    }
    return response;
  }

  /** Ends the call, and drops what the program has not taken. The program gets the error of `failure`, if there is one. */
  close(failure?: { error: unknown }): void {
    this.#finish(failure);
    this.#responses.length = 0;
    this.#closing.abort();
    this.#call?.break(new errors.ThalwegError("the reader was closed"));
  }

  get #hasBegun(): boolean {
    return this.#request.streamId !== 0n;
  }

  #hasRoom(): boolean {
    return this.#waitingBytes < WAITING_BYTES_MAX;
  }

  /** How long the nodes may still take for the next answer. */
  get #leftMs(): number {
    if (this.follows && this.#hasBegun) return Infinity;
    return this.#hasRoom() ? this.#waitingSince + this.#timeoutMs - performance.now() : this.#timeoutMs;
  }

  #start(): void {
    if (this.#hasStarted || this.#hasEnded) return;
    this.#hasStarted = true;
    this.#waitingSince = performance.now();
    this.#makeCalls().then(
      () => this.#finish(),
      (error: unknown) => this.#finish({ error }),
    );
  }

  #finish(failure?: { error: unknown }): void {
    if (!this.#hasEnded) this.#failure = failure;
    this.#hasEnded = true;
    this.#wake();
  }

  #change(): Promise<void> {
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  #wake(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }

  /** Makes one call after the other, until all is read or the cluster refuses it for good. */
  async #makeCalls(): Promise<void> {
    const { addresses, log } = this.#cluster;
    const attempts = new Attempts(this.#cluster.shuffledAddresses());
    const route = new Route(this.#cluster);
    let cause: errors.ThalwegError | undefined;
    for (;;) {
      const callBegan = performance.now();
      const client = route.connect(attempts.address, Math.min(10_000, this.#timeoutMs / 4));
      const ended = await this.#makeCall(client, attempts);
      const isOver = ended === undefined || this.#closing.signal.aborted;
      const error = isOver ? undefined : route.failure(client, ended);
      this.#monitor.ended(error);
      if (isOver) return;
      if (error === undefined) continue;
      const now = performance.now();
      if (this.#hasAdvanced || (attempts.hasReached && now - callBegan >= PAUSE_MAX_MS)) {
        attempts.worked();
        cause = undefined;
      }
      // Reading changes nothing.
      const harmless = errors.copy(error, false);
      if (attempts.isFinal(error, now)) throw harmless;
      cause = errors.clearest(cause, harmless);
      const pause = attempts.nextPause();
      if (pause >= this.#leftMs) {
        throw errors.isTransient(error) ? errors.unavailable(addresses, cause, this.#timeoutMs) : harmless;
      }
      // A refusal is either outdated, or thrown soon.
      if (errors.isTransient(error))
        log(`the reader of \`${this.#request.streamName}\` is reconnecting: ${error.message}`);
      const isClosed = await sleep(pause, false, { signal: this.#closing.signal }).catch(() => true);
      if (isClosed) return;
    }
  }

  /** Reads until the call ends. Returns why it has ended, or nothing if all is read. */
  async #makeCall(client: Connection, attempts: Attempts): Promise<errors.ThalwegError | undefined> {
    const { address } = client;
    // A node that hangs leaves time for the next one.
    const connectTimeoutMs = Math.min(CONNECT_TIMEOUT_MS, this.#timeoutMs / 2);
    this.#gate = new Gate();
    this.#gate.isOpen = this.#hasRoom();
    this.#hasAdvanced = false;
    let isFirst = true as boolean;
    const onResponse = (response: FollowResponse): void => {
      this.#monitor.answered(client, response.heartbeat);
      if (response.heartbeat !== undefined) return;
      this.#monitor.records += response.records.length;
      if (isFirst && !this.#begin(response, address, call)) return;
      isFirst = false;
      attempts.hasReached = true;
      this.#add(response);
    };
    const options = { connectTimeoutMs, interceptors: [this.#gate.interceptor] };
    const call = new DuplexCall(
      this.#cluster,
      client,
      PlainRecordServiceService.follow,
      { onResponse, isReading: () => this.#hasRoom() },
      options,
    );
    this.#call = call;
    call.write({ ...this.#request, positions: [...this.#positions.values()] });
    call.end();
    this.#limit(address, call, performance.now() + BEGIN_MS);
    const error = await call.ended;
    clearTimeout(this.#timer);
    this.#call = undefined;
    client.close();
    const isFailure = error !== undefined && !this.#closing.signal.aborted;
    if (isFailure) {
      error.message += this.#monitor.explanation;
      client.avoidAfter(error);
    }
    if (error !== undefined) return error;
    // The end of a shard that is followed is the end of the reading.
    const isComplete = !isFirst && (!this.follows || this.#request.shard !== undefined);
    return isComplete ? undefined : errors.endedByNode(address);
  }

  /** Breaks the call if the next response is late. The first ones may take until `due`. */
  #limit(address: string, call: DuplexCall<FollowRequest, FollowResponse>, due: number): void {
    clearTimeout(this.#timer);
    const left = Math.max(this.#leftMs, due - performance.now());
    if (left <= 0) call.break(errors.noAnswer(address));
    else if (left !== Infinity) this.#timer = setTimeout(() => this.#limit(address, call, due), left);
  }

  /** Notes what the first response of a call has determined. Returns whether the node can serve the call. */
  #begin(response: FollowResponse, address: string, call: DuplexCall<FollowRequest, FollowResponse>): boolean {
    const { end } = this.#request;
    if (end !== undefined && response.ends.length === 0) {
      call.break(
        errors.ofOldNode(
          `the node at ${address} runs a version that does not support reading up to an end position: upgrade it`,
        ),
      );
      return false;
    }
    if (end?.positions.length === 0) end.positions = response.ends;
    this.#request.streamId = response.streamId;
    this.#wake();
    this.#limit(address, call, performance.now() + this.#timeoutMs);
    return true;
  }

  #add(response: FollowResponse): void {
    if (this.#hasEnded) return;
    for (const position of response.positions) {
      const known = this.#positions.get(position.shard);
      if (known !== undefined && isSame(known, position)) continue;
      this.#positions.set(position.shard, position);
      this.#hasAdvanced = true;
      this.#waitingSince = performance.now();
    }
    if (response.records.length === 0) return;
    this.#responses.push(response);
    this.#waitingBytes += bytesOf(response);
    this.#gate.isOpen = this.#hasRoom();
    this.#wake();
  }
}

function isSame(one: FollowPosition, other: FollowPosition): boolean {
  return (
    one.nextIndex === other.nextIndex && one.skipRecords === other.skipRecords && one.isFinished === other.isFinished
  );
}

function bytesOf({ records }: FollowResponse): number {
  return records.reduce((sum, { data, partitionKey }) => sum + data.length + partitionKey.length, 0);
}
