/**
 * The order in which the addresses of a host name are tried. One name may stand for all nodes, and gRPC's own resolver
 * would always lead to the first.
 */

import { createHash, randomBytes } from "node:crypto";
import { lookup } from "node:dns/promises";

import { experimental, status } from "@grpc/grpc-js";

import { messageOf } from "./errors.js";

const FAILURES_MAX = 1_024;
/** Spreads the processes over the addresses. */
const SEED = randomBytes(8).toString("hex");
/** Differs for each copy of this package in a program. */
export const SCHEME = `thalweg${SEED}`;

/** The addresses that this process has left because of a failure, the latest last. */
let failed: string[] = [];

export function numeric(host: string, port: number): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Lets later connections try the other addresses first. */
export function avoid(address: string): void {
  failed = [...failed.filter((other) => other !== address), address].slice(-FAILURES_MAX);
}

async function resolve(name: string): Promise<experimental.Endpoint[]> {
  const { host, port = 0 } = experimental.splitHostPort(name)!;
  const failure = (address: string): number => failed.indexOf(numeric(address, port));
  const place = (address: string): number => createHash("sha256").update(SEED).update(address).digest().readInt32BE();
  return (await lookup(host, { all: true }))
    .map(({ address }) => address)
    .sort((one, other) => failure(one) - failure(other) || place(one) - place(other))
    .map((address) => ({ addresses: [{ host: address, port }] }));
}

/** Looks a name up once for each connection. */
class Resolver implements experimental.Resolver {
  readonly #name: string;
  readonly #listener: experimental.ResolverListener;
  #isActive = false;

  constructor(target: experimental.GrpcUri, listener: experimental.ResolverListener) {
    this.#name = target.path;
    this.#listener = listener;
  }

  static getDefaultAuthority(target: experimental.GrpcUri): string {
    return target.path;
  }

  updateResolution(): void {
    if (this.#isActive) return;
    this.#isActive = true;
    const failure = (error: unknown): experimental.StatusOr<experimental.Endpoint[]> =>
      experimental.statusOrFromError({
        code: status.UNAVAILABLE,
        details: `Name resolution failed for ${this.#name}: ${messageOf(error)}`,
      });
    void resolve(this.#name)
      .then(experimental.statusOrFromValue, failure)
      .then((found) => this.#isActive && this.#listener(found, {}, null, ""));
  }

  destroy(): void {
    this.#isActive = false;
  }
}

experimental.registerResolver(SCHEME, Resolver);
