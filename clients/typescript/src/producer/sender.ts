/**
 * Sends the requests of a producer, by one PutStream call after the other.
 *
 * Holds: when a call breaks, the next one repeats what has no answer before it sends anything new.
 */

import { randomBytes } from "node:crypto";
import { performance } from "node:perf_hooks";
import { setTimeout as sleep } from "node:timers/promises";

import { Backoff } from "../backoff.js";
import type { Cluster } from "../cluster.js";
import { DuplexCall } from "../duplex-call.js";
import type { Connection } from "../connection.js";
import * as errors from "../errors.js";
import { Monitor } from "../monitor.js";
import {
  PlainRecordServiceService,
  type PutRequest,
  type PutResponse,
  type PutResult,
} from "../proto/thalweg/v1/plain.js";
import { Route } from "../route.js";
import type { Admission } from "./admission.js";
import { isCompressible } from "./compression.js";
import type { Outbox, Request } from "./outbox.js";

/** How long a call stays open without records. An open call keeps the process alive. */
const IDLE_MS = 1_000;
/** A node refuses a request within this time, if it does so. */
const REFUSAL_MAX_MS = 2_000;
/** The node gives up this much before the records' deadline, so that its answer with the cause arrives in time. */
const ANSWER_MARGIN_MS = 500;
/** The cluster recognises a repeated request for this long after it was first sent. */
const REPEATS_MS = 600_000;
/** A ping waits behind the requests on a slow line, so it needs more time than they do. */
const PING_MS = 60_000;

export class Sender {
  readonly monitor: Monitor;
  readonly #cluster: Cluster;
  readonly #route: Route;
  readonly #stream: string;
  readonly #outbox: Outbox;
  readonly #admission: Admission;
  readonly #producerId = randomBytes(16);
  readonly #addresses: string[];
  readonly #backoff = new Backoff();
  readonly #closing = new AbortController();
  readonly #misfits: errors.Misfits;
  /** Whether a node has accepted a call. Certificates are renewed, so records wait for one that fits then. */
  #hasReached = false;
  #isRunning = false;
  #isPumpScheduled = false;
  #client: Connection | undefined;
  /** The open call, once its node is connected. Before that, records cannot leave, and are not marked as sent. */
  #call: DuplexCall<PutRequest, PutResponse> | undefined;
  /** Requests of this call without an answer, not even a partial one. */
  readonly #due = new Set<bigint>();
  /** Since when the node owes an answer that shows that it can write, if it owes one. */
  #silentSince: number | undefined;
  /** Whether the node takes requests. Until that is known only one is sent: later ones must not overtake a refused one. */
  #isNodeProven = false;
  /** Whether the node has answered a request of this call. */
  #hasAnswered = false;
  #timer: NodeJS.Timeout | undefined;
  #refusalTimer: NodeJS.Timeout | undefined;
  #refusedSince: number | undefined;
  /** Why the newest attempts have failed. */
  #lastError: errors.ThalwegError | undefined;

  constructor(cluster: Cluster, stream: string, outbox: Outbox, admission: Admission) {
    this.monitor = new Monitor("producer", cluster.log);
    this.#admission = admission;
    this.#cluster = cluster;
    this.#route = new Route(cluster);
    this.#stream = stream;
    this.#outbox = outbox;
    this.#addresses = cluster.shuffledAddresses();
    this.#misfits = new errors.Misfits(new Set(this.#addresses).size);
  }

  /** Sends new records. Those of the same moment leave together. */
  wake(): void {
    if (this.#isPumpScheduled) return;
    this.#isPumpScheduled = true;
    setImmediate(() => {
      this.#isPumpScheduled = false;
      this.#pump();
      if (!this.#isRunning) void this.#run();
    });
  }

  /** Why a record has no result after `timeoutMs`, for its error. */
  expired(request: Request | undefined, timeoutMs: number): errors.ThalwegError {
    const perhapsApplied = request?.perhapsApplied ?? false;
    const ms = request === undefined ? timeoutMs : Math.min(timeoutMs, REPEATS_MS);
    if (this.monitor.explanation !== "") {
      const explained = `not confirmed within ${ms / 1000} s${this.monitor.explanation}`;
      return new errors.UnavailableError(explained, { reason: "TIMEOUT", perhapsApplied });
    }
    if (this.#lastError !== undefined) {
      return errors.unavailable(this.#cluster.addresses, this.#lastError, ms, perhapsApplied);
    }
    const message = perhapsApplied
      ? `no answer from ${this.#addresses[0]} within ${ms / 1000} s`
      : `not sent within ${ms / 1000} s, because it was queued behind earlier records: the program writes faster ` +
        "than the cluster; await `ready` before each `send`";
    return new errors.UnavailableError(message, { reason: "TIMEOUT", perhapsApplied });
  }

  /** Goes to another node, because this one has left a request without an answer for too long. */
  leaveNode(): void {
    this.#admission.stalled();
    const message = `no answer from ${this.#addresses[0]} in time`;
    this.#call?.break(new errors.UnavailableError(message, { reason: "TIMEOUT", perhapsApplied: true }));
  }

  /** Ends the call. All records must have their results. */
  close(): void {
    this.#closing.abort();
    this.#call?.end();
    this.#client?.close();
  }

  /** Makes calls while there are records without a result. */
  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#outbox.bytes > 0) {
      const client = (this.#client ??= this.#route.connect(this.#addresses[0]!, PING_MS, { sendsRecords: true }));
      const ended = await this.#makeCall(client);
      const error = ended && this.#route.failure(client, ended);
      this.monitor.ended(this.#outbox.nextDeadline === undefined ? undefined : error);
      if (ended === undefined || this.#closing.signal.aborted) continue;
      client.avoidAfter(ended);
      client.close();
      this.#client = undefined;
      this.#isNodeProven = false;
      if (error === undefined) {
        this.#outbox.refuseCall();
        this.#outbox.repeat();
        continue;
      }
      this.#admission.failed();
      const isHopeless = this.#misfits.add(this.#addresses[0]!, error) && !this.#hasReached;
      this.#addresses.push(this.#addresses.shift()!);
      // A node that refuses a call from its beginning has written nothing.
      if (!this.#hasAnswered && !errors.isTransient(error) && !error.perhapsApplied) this.#outbox.refuseCall();
      if (errors.isTransient(error) && !isHopeless) {
        this.#lastError = errors.clearest(this.#lastError, error);
        this.#cluster.log(`the producer is reconnecting: ${error.message}`);
      } else if (isHopeless || !this.#mayPass(error)) {
        this.#refusedSince = undefined;
        this.#backoff.reset();
        this.#outbox.fail("all", (perhapsApplied) => errors.copy(error, perhapsApplied));
        continue;
      }
      this.#outbox.repeat();
      const pause = this.#backoff.next(errors.retryAfterMs(error));
      await sleep(pause, undefined, { signal: this.#closing.signal }).catch(() => undefined);
    }
    this.#isRunning = false;
  }

  /** Sends requests until the call ends. Returns why, or nothing if all was answered. */
  async #makeCall(client: Connection): Promise<errors.ThalwegError | undefined> {
    this.#hasAnswered = false;
    const call = new DuplexCall(this.#cluster, client, PlainRecordServiceService.putStream, {
      onConnected: () => {
        this.#call = call;
        this.#pump();
        this.#watch();
      },
      onAccepted: () => (this.#hasReached = true),
      onResponse: (response) => {
        this.monitor.answered(client, response.heartbeat);
        if (response.heartbeat !== undefined) return;
        this.#admission.answered(response.number, performance.now());
        this.#due.delete(response.number);
        this.#receive(response);
        this.#pump();
        this.#watch();
      },
    });
    const error = await call.ended;
    clearTimeout(this.#timer);
    clearTimeout(this.#refusalTimer);
    this.#call = undefined;
    this.#due.clear();
    this.#silentSince = undefined;
    return error;
  }

  #pump(): void {
    while (this.#call?.isWritable && (this.#isNodeProven || this.#due.size === 0)) {
      const request = this.#outbox.next(this.#admission.requestBytes, performance.now() + REPEATS_MS);
      if (request === undefined) return;
      const message = this.#toMessage(request);
      this.#call.write(message, { mayCompress: this.#route.compresses && isCompressible(message) });
      request.wasSent = true;
      this.#admission.sent(request.number, request.bytes, performance.now());
      this.#due.add(request.number);
      if (this.#due.size === 1) this.#watch();
    }
  }

  /** Ends the call when it has no records for a while, and leaves a node that has records and does not answer. */
  #watch(): void {
    clearTimeout(this.#timer);
    const call = this.#call;
    if (this.#due.size === 0) {
      if (this.#outbox.stalledBytes === 0) this.#timer = setTimeout(() => call?.end(), IDLE_MS);
    } else {
      const now = performance.now();
      this.#silentSince ??= now;
      this.#timer = setTimeout(
        () => this.leaveNode(),
        Math.max(1, this.#silentSince + this.#admission.patienceMs - now),
      );
    }
    clearTimeout(this.#refusalTimer);
    if (this.#isNodeProven || this.#due.size === 0) return;
    this.#refusalTimer = setTimeout(() => {
      this.#isNodeProven = true;
      this.#pump();
    }, REFUSAL_MAX_MS);
  }

  #toMessage(request: Request): PutRequest {
    const left = request.deadline - performance.now();
    return {
      streamName: this.#stream,
      records: request.pending.map((pending) => pending.message),
      producerId: this.#producerId,
      number: request.number,
      isRetry: request.wasSent,
      timeoutMs: Math.max(1, Math.floor(left - Math.min(ANSWER_MARGIN_MS, left / 10))),
    };
  }

  #receive(response: PutResponse): void {
    const { number, refused } = response;
    this.#hasAnswered = true;
    if (refused === undefined) {
      this.#isNodeProven = true;
      this.#refusedSince = undefined;
      this.#lastError = undefined;
      this.#backoff.reset();
      if (response.results.some(showsThatNodeCanWrite)) this.#silentSince = undefined;
      this.#outbox.answer(response, this.#call?.requestId);
      return;
    }
    this.#outbox.refuse(number, refused);
    const error = errors.fromFailure(refused, this.#call?.requestId);
    if (errors.isTransient(error) || errors.mayBeOutdated(error)) this.#call?.break(error);
    else {
      this.#silentSince = undefined;
      this.#outbox.fail(number, (perhapsApplied) => errors.copy(error, perhapsApplied));
    }
  }

  /** Whether the node may only not have heard yet of the stream or the access key. */
  #mayPass(error: errors.ThalwegError): boolean {
    const now = performance.now();
    this.#refusedSince ??= now;
    return errors.mayBeOutdated(error) && now - this.#refusedSince < errors.MISSING_GRACE_MS;
  }
}

/** A node that is cut off from the others answers too: it gives up on each record at its deadline. */
function showsThatNodeCanWrite({ failure }: PutResult): boolean {
  return failure === undefined || !errors.isTransient(errors.fromFailure(failure, undefined));
}
