/**
 * Moves the long calls of one producer, worker or reader to its zone, and decides whether they compress requests.
 *
 * Holds: neither makes a call fail that would have succeeded without it.
 */

import { performance } from "node:perf_hooks";

import { compressionAlgorithms } from "@grpc/grpc-js";

import type { Cluster } from "./cluster.js";
import type { Connection } from "./connection.js";
import * as errors from "./errors.js";

/** How long to stay with the endpoints after the node in the zone has failed. */
const REDIRECT_PAUSE_MS = 10_000;
/** How long to send plain requests after a node of an earlier release has refused compressed ones. */
const COMPRESSION_PAUSE_MS = 600_000;

export class Route {
  /** Whether the latest connection compresses requests. */
  compresses = false;
  readonly #cluster: Cluster;
  #redirect: string | undefined;
  /** The endpoint that has redirected. It is tried first after a failure, because the next one may be the failed node. */
  #origin: string | undefined;
  #redirectsFrom = 0;
  #compressesFrom = 0;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /** Connects to this endpoint, or to the node that the previous call was redirected to. */
  connect(endpoint: string, silenceMs?: number, { sendsRecords = false } = {}): Connection {
    const { zone, compression } = this.#cluster;
    const address = this.#redirect ?? this.#origin ?? endpoint;
    if (this.#redirect === undefined) this.#origin = undefined;
    const now = performance.now();
    const isWorthwhile = this.#cluster.compresses(address) && (compression === "gzip" || zone === "");
    this.compresses = sendsRecords && isWorthwhile && now >= this.#compressesFrom;
    const options = this.compresses ? { "grpc.default_compression_algorithm": compressionAlgorithms.gzip } : {};
    const client = this.#cluster.connect(address, silenceMs, options);
    client.mayRedirect = zone !== "" && this.#redirect === undefined && now >= this.#redirectsFrom;
    return client;
  }

  /** The error to handle; nothing if the node has read nothing, and the next call follows at once. */
  failure(client: Connection, error: errors.ThalwegError): errors.ThalwegError | undefined {
    const redirect = this.#redirect;
    this.#redirect = undefined;
    if (client.isAccepted) return error;
    if (this.compresses && errors.errorsOfOldNodes.has(error)) {
      this.#compressesFrom = performance.now() + COMPRESSION_PAUSE_MS;
      return undefined;
    }
    if (redirect !== undefined) {
      this.#redirectsFrom = performance.now() + REDIRECT_PAUSE_MS;
      const message = `cannot use ${redirect}, the node in this zone: ${error.message}`;
      return new errors.UnavailableError(message, { reason: "UNAVAILABLE" });
    }
    if (client.mayRedirect) this.#redirect = errors.redirects.get(error);
    if (this.#redirect === undefined) return error;
    this.#origin = client.address;
    return undefined;
  }
}
