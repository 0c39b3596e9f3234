/** Calls with one request and one response, made at one node after the other until one answers. */

import { performance } from "node:perf_hooks";
import { setTimeout as sleep } from "node:timers/promises";

import { Backoff } from "./backoff.js";
import { Cluster } from "./cluster.js";
import type { Connection } from "./connection.js";
import * as errors from "./errors.js";
import { type Answer, callUnary, type Method } from "./unary-call.js";

/** Options of `Streams`, `Groups`, `Queues` and `Triggers`. */
export interface AdminOptions {
  /** Default: the cluster that the environment names. */
  cluster?: Cluster | undefined;
  /** Limits each call. Default: 10,000. */
  timeoutMs?: number | undefined;
}

/** What follows if an attempt has perhaps made the change. */
export interface Repetition<Response> {
  /** The error of a later attempt which shows that the earlier one was successful, and the response then. */
  wasDone?: { after: errors.Reason; response: Response };
  /** Whether the call may be repeated at all. Default: `true`. */
  isIdempotent?: boolean;
}

/** Options of one call. */
export interface CallOptions {
  /** Ends the call: its promise is rejected with the reason of the signal. A change may have been made all the same. */
  signal?: AbortSignal | undefined;
}

export class Calls {
  readonly #cluster: Cluster;
  readonly #timeoutMs: number;
  /** The same node answers all calls while it can: it knows what the calls before have changed. */
  readonly #addresses: string[];

  constructor(options: AdminOptions) {
    this.#cluster = options.cluster ?? new Cluster();
    this.#timeoutMs = options.timeoutMs ?? 10_000;
    if (!(this.#timeoutMs > 0)) throw new errors.InvalidRequestError("`timeoutMs` must be above 0");
    this.#addresses = this.#cluster.shuffledAddresses();
  }

  /** Returns the response. */
  async call<Request, Response>(
    method: Method<Request, Response>,
    request: Request,
    options: CallOptions = {},
    { wasDone, isIdempotent = true }: Repetition<Response> = {},
  ): Promise<Response> {
    const deadline = performance.now() + this.#timeoutMs;
    const backoff = new Backoff();
    const misfits = new errors.Misfits(new Set(this.#addresses).size);
    let perhapsApplied = false;
    let refusedSince: number | undefined;
    let cause: errors.ThalwegError | undefined;
    for (;;) {
      options.signal?.throwIfAborted();
      const left = deadline - performance.now();
      // A node that hangs leaves time for the next one, if there may be one.
      const patience = isIdempotent && this.#addresses.length > 1 ? left / 2 : left;
      const address = this.#addresses[0]!;
      const answer = await this.#callNode(address, method, request, patience, options.signal);
      if ("response" in answer) return answer.response;
      options.signal?.throwIfAborted();
      const { error } = answer;
      if (error.perhapsApplied && !isIdempotent) throw error;
      if (perhapsApplied && error.reason === wasDone?.after) return wasDone.response;
      const now = performance.now();
      const pause = backoff.next(errors.retryAfterMs(error));
      const isOver = now + pause >= deadline;
      if (misfits.add(address, error)) throw perhapsApplied ? errors.copy(error, true) : error;
      if (!errors.isTransient(error)) {
        refusedSince ??= now;
        const mayPass = errors.mayBeOutdated(error) && now - refusedSince < errors.MISSING_GRACE_MS;
        // An earlier attempt may have made the change, whatever this node says.
        if (isOver || !mayPass) throw perhapsApplied ? errors.copy(error, true) : error;
      }
      perhapsApplied ||= error.perhapsApplied;
      cause = errors.clearest(cause, error);
      if (isOver) throw errors.unavailable(this.#cluster.addresses, cause, this.#timeoutMs, perhapsApplied);
      this.#addresses.push(this.#addresses.shift()!);
      await sleep(pause, undefined, { signal: options.signal }).catch(() => undefined);
    }
  }

  async #callNode<Request, Response>(
    address: string,
    method: Method<Request, Response>,
    request: Request,
    patienceMs: number,
    signal: AbortSignal | undefined,
  ): Promise<Answer<Response>> {
    const client = this.#cluster.connect(address);
    try {
      return await callOnce(this.#cluster, { address, client }, method, request, patienceMs, signal);
    } finally {
      client.close();
    }
  }
}

/**
 * Makes one attempt at one node.
 * @internal
 */
export async function callOnce<Request, Response>(
  cluster: Cluster,
  node: { address: string; client: Connection },
  method: Method<Request, Response>,
  request: Request,
  patienceMs: number,
  signal: AbortSignal | undefined,
): Promise<Answer<Response>> {
  const deadline = Date.now() + patienceMs;
  if (cluster.role?.needsSession) {
    const error = await cluster.role.openSession(node.address, deadline, signal);
    if (error !== undefined) return { error };
  }
  const answer = await callUnary(node, method, request, {
    metadata: cluster.metadata(method.path, node.client),
    deadline,
    signal,
  });
  return "error" in answer && cluster.role ? { error: cluster.role.noteFailure(answer.error) } : answer;
}
