/** Keeps a worker a member of its consumer group, by one Work call after the other. */

import { performance } from "node:perf_hooks";
import { setTimeout as sleep } from "node:timers/promises";

import { Attempts } from "../attempts.js";
import { PAUSE_MAX_MS } from "../backoff.js";
import type { Cluster } from "../cluster.js";
import type { Connection } from "../connection.js";
import { DuplexCall } from "../duplex-call.js";
import * as errors from "../errors.js";
import { Groups } from "../groups.js";
import type { Monitor } from "../monitor.js";
import { GroupServiceService, type Join, type WorkRequest, type WorkResponse } from "../proto/thalweg/v1/groups.js";
import { Route } from "../route.js";
import { reasonsOfIdleness } from "./idle.js";
import type { Lanes } from "./lanes.js";
import { Session } from "./session.js";
import type { Shards } from "./shards.js";

/** How long the cluster may take to save the last acknowledgements when the worker leaves. */
const LEAVE_TIMEOUT_MS = 10_000;
/** After this time without a shard, the log says what the worker waits for. */
const IDLE_NOTE_SECONDS = 3;

export interface MembershipOptions {
  cluster: Cluster;
  join: Join;
  connectTimeoutMs: number;
  lanes: Lanes;
  shards: Shards;
  monitor: Monitor;
}

export class Membership {
  readonly #options: MembershipOptions;
  readonly #leaving = new AbortController();
  #call: DuplexCall<WorkRequest, WorkResponse> | undefined;
  #isFlushScheduled = false;
  #session: Session | undefined;
  #isStopping = false;
  /** Settled when the membership has ended; rejected with the error for which the cluster refuses the worker. */
  readonly ended: Promise<void>;

  /** Joins the group. */
  constructor(options: MembershipOptions) {
    this.#options = options;
    this.ended = this.#makeCalls();
  }

  /** Whether acknowledgements or heartbeats have yet to reach the socket. */
  get isSending(): boolean {
    return this.#isFlushScheduled || (this.#call?.hasUnsent ?? false);
  }

  /** Leaves only records in the lanes that come before one of their shard that a handler has seen. */
  stop(): void {
    this.#isStopping = true;
    this.#session?.stop();
  }

  applyPauses(): void {
    this.#session?.applyPauses();
  }

  /** Leaves the group, and waits until the cluster has saved the acknowledgements. */
  async leave(): Promise<void> {
    this.#leaving.abort();
    this.#flush();
    this.#call?.end();
    const tooLate = new errors.UnavailableError("the cluster has not saved the last acknowledgements in time");
    const timer = setTimeout(() => this.#call?.break(tooLate), LEAVE_TIMEOUT_MS);
    await this.ended.catch(() => undefined);
    clearTimeout(timer);
  }

  /** Makes one call after the other, until the worker leaves or the cluster refuses it for good. */
  async #makeCalls(): Promise<void> {
    const { cluster, connectTimeoutMs, monitor } = this.#options;
    const attempts = new Attempts(cluster.shuffledAddresses());
    const route = new Route(cluster);
    const began = performance.now();
    for (;;) {
      const callBegan = performance.now();
      const client = route.connect(attempts.address);
      const ended = await this.#makeCall(client);
      const error = ended && route.failure(client, ended);
      monitor.ended(error);
      if (ended === undefined || this.#leaving.signal.aborted) return;
      if (error === undefined) continue;
      const now = performance.now();
      attempts.hasReached ||= client.isAccepted;
      // Other calls have only been refused later.
      if (client.isAccepted && now - callBegan >= PAUSE_MAX_MS) attempts.worked();
      if (attempts.isFinal(error, now)) throw error;
      // A refusal is either outdated, or thrown soon.
      if (errors.isTransient(error)) {
        if (!attempts.hasReached && now - began >= connectTimeoutMs) {
          throw errors.unavailable(cluster.addresses, error, connectTimeoutMs);
        }
        cluster.log(`the worker is reconnecting: ${error.message}`);
      }
      const pause = sleep(attempts.nextPause(), false, { signal: this.#leaving.signal });
      const isLeaving = await pause.catch(() => true);
      if (isLeaving) return;
    }
  }

  /** Works until the call ends. Returns the error that has ended it. */
  async #makeCall(client: Connection): Promise<errors.ThalwegError | undefined> {
    const { cluster, join, lanes, shards, monitor } = this.#options;
    const session = new Session(lanes, () => this.#scheduleFlush(), shards);
    let wasAccepted = false;
    this.#session = session;
    if (this.#isStopping) session.stop();
    this.#call = new DuplexCall(cluster, client, GroupServiceService.work, {
      // A node that accepts the call names it at once. Records may come much later.
      onAccepted: () => (wasAccepted = true),
      onResponse: (response) => {
        const { what } = response;
        monitor.answered(client, what?.$case === "heartbeat" ? what.value : undefined);
        if (what?.$case === "batch") monitor.records += what.value.records.length;
        session.receive(response);
        shards.wake();
      },
    });
    this.#call.write({ what: { $case: "join", value: join } });
    const noting = this.#noteIdleness(() => wasAccepted && !session.hasShards && !this.#isStopping);
    const error = await this.#call.ended;
    clearInterval(noting);
    this.#call = undefined;
    session.end();
    if (error !== undefined) client.avoidAfter(error);
    shards.wake();
    client.close();
    return error;
  }

  /** Says once what the worker waits for, each time that it has been without a shard for a while. */
  #noteIdleness(isIdle: () => boolean): NodeJS.Timeout {
    let idleSeconds = 0;
    const check = (): void => {
      idleSeconds = isIdle() ? idleSeconds + 1 : 0;
      if (idleSeconds === IDLE_NOTE_SECONDS) void this.#explainIdleness(isIdle);
    };
    return setInterval(check, 1_000).unref();
  }

  async #explainIdleness(isIdle: () => boolean): Promise<void> {
    const { cluster, join } = this.#options;
    const { streamName: stream, group, member } = join;
    const reasons = await new Groups({ cluster })
      .describe(stream, group, { signal: this.#leaving.signal })
      .then(reasonsOfIdleness)
      // The access key of a worker need not allow it.
      .catch(() => `\`thalweg group describe ${group} --stream ${stream}\` shows which workers own the shards`);
    if (isIdle()) cluster.log(`the worker \`${member}\` is waiting for a shard of \`${stream}\`: ${reasons}`);
  }

  /** Lets acknowledgements of the same moment leave in one message for each lease. */
  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    setImmediate(() => this.#flush());
  }

  #flush(): void {
    this.#isFlushScheduled = false;
    if (!this.#call?.isWritable) return;
    for (const request of this.#session?.takeRequests() ?? []) this.#call.write(request);
  }
}
