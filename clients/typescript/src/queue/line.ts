/** Calls that follow each other on one connection, and go to the next node after a failure. */

import { Attempts } from "../attempts.js";
import { callOnce } from "../calls.js";
import type { Cluster } from "../cluster.js";
import type { Connection } from "../connection.js";
import type { Monitor } from "../monitor.js";
import type { Answer, Method } from "../unary-call.js";

export class Line {
  readonly attempts: Attempts;
  readonly #cluster: Cluster;
  readonly #monitor: Monitor | undefined;
  readonly #closing = new AbortController();
  #node: { address: string; client: Connection } | undefined;

  constructor(cluster: Cluster, monitor?: Monitor) {
    this.#monitor = monitor;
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
    const node = (this.#node ??= { address, client: this.#cluster.connect(address) });
    const answer = await callOnce(this.#cluster, node, method, request, patienceMs, this.#closing.signal);
    if ("error" in answer) this.#disconnect();
    else {
      this.attempts.hasReached = true;
      this.#monitor?.answered(node.client);
    }
    return answer;
  }

  /** Ends the present call with an error. No further one may follow. */
  close(): void {
    this.#closing.abort();
    this.#disconnect();
  }

  #disconnect(): void {
    this.#monitor?.ended();
    this.#node?.client.close();
    this.#node = undefined;
  }
}
