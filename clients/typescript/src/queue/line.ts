/** Calls that follow each other on one connection, and go to the next node after a failure. */

import type { Client } from "@grpc/grpc-js";

import { Attempts } from "../attempts.js";
import { callOnce } from "../calls.js";
import type { Cluster } from "../cluster.js";
import type { Answer, Method } from "../unary-call.js";

export class Line {
  readonly attempts: Attempts;
  readonly #cluster: Cluster;
  readonly #closing = new AbortController();
  #node: { address: string; client: Client } | undefined;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.attempts = new Attempts(cluster.shuffledAddresses());
  }

  /** Makes one attempt, at the node that `attempts` names. */
  async call<Request, Response>(
    method: Method<Request, Response>,
    request: Request,
    patienceMs: number,
  ): Promise<Answer<Response>> {
    const { address } = this.attempts;
    if (this.#node?.address !== address) this.#disconnect();
    this.#node ??= { address, client: this.#cluster.connect(address) };
    const answer = await callOnce(this.#cluster, this.#node, method, request, patienceMs, this.#closing.signal);
    if ("error" in answer) this.#disconnect();
    else this.attempts.hasReached = true;
    return answer;
  }

  /** Ends the present call with an error. No further one may follow. */
  close(): void {
    this.#closing.abort();
    this.#disconnect();
  }

  #disconnect(): void {
    this.#node?.client.close();
    this.#node = undefined;
  }
}
