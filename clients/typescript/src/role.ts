/**
 * A role: exchanges the token in a file for sessions, whose keys sign calls.
 *
 * Holds: a call waits for an exchange only if there is no usable session. A session that has signed a call is renewed
 * in the background at half of its lifetime, so renewals end when the calls do.
 */

import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { performance } from "node:perf_hooks";

import { Metadata } from "@grpc/grpc-js";

import { type AccessKey, decode } from "./access-key.js";
import type { Cluster, ClusterOptions } from "./cluster.js";
import * as errors from "./errors.js";
import { SessionServiceService as service } from "./proto/thalweg/v1/session.js";
import { callUnary } from "./unary-call.js";

const EXCHANGE_MS = 10_000;
/** Parts of a session's lifetime. The last tenth is the margin for a call to reach its node. */
const RENEW_AT = 0.5;
const RETRY_EVERY = 0.05;
const USABLE_UNTIL = 0.9;

interface Session {
  readonly key: AccessKey;
  readonly began: number;
  readonly lifetimeMs: number;
  isUsed: boolean;
}

function msUntil({ began, lifetimeMs }: Session, part: number): number {
  return began + part * lifetimeMs - performance.now();
}

export class Role {
  readonly #cluster: Cluster;
  readonly #name: string;
  readonly #tokenFile: string;
  #session: Session | undefined;

  constructor(cluster: Cluster, name: string, tokenFile: string) {
    this.#cluster = cluster;
    this.#name = name;
    this.#tokenFile = resolve(tokenFile);
    readToken(this.#tokenFile);
  }

  /** Whether a call has to wait for `openSession`. */
  get needsSession(): boolean {
    return this.#session === undefined || msUntil(this.#session, USABLE_UNTIL) <= 0;
  }

  /** Gets a session from the node at `address`. Returns the error for the call that needs it. */
  async openSession(address: string, deadline: number, signal?: AbortSignal): Promise<errors.ThalwegError | undefined> {
    const error = await this.#exchange(address, deadline, signal);
    if (error === undefined || this.#session === undefined || errors.isTransient(error)) return error;
    // The token has worked before. Its issuer may be down, and replace it later.
    return new errors.UnavailableError(error.message, { reason: "UNAVAILABLE", requestId: error.requestId });
  }

  /** The key for a call. */
  useSession(): AccessKey | undefined {
    const session = this.#session;
    if (session?.isUsed === false) {
      session.isUsed = true;
      Role.#renewAfter(msUntil(session, RENEW_AT), new WeakRef(this), session);
    }
    return session?.key;
  }

  /** Drops a session that the cluster has ended early. If the token is refused too, that is final. */
  noteFailure(error: errors.ThalwegError): errors.ThalwegError {
    if (error.reason !== "UNAUTHENTICATED") return error;
    if (!this.needsSession) this.#session = undefined;
    // The next attempt gets a new session.
    return new errors.UnavailableError(error.message, { reason: "UNAVAILABLE", requestId: error.requestId });
  }

  /** The timer keeps neither the process nor the cluster alive. */
  static #renewAfter(ms: number, reference: WeakRef<Role>, session: Session): void {
    const renew = async (): Promise<void> => {
      const role = reference.deref();
      if (role === undefined || role.needsSession || role.#session !== session) return;
      const error = await role.#exchange(role.#cluster.shuffledAddresses()[0]!, Date.now() + EXCHANGE_MS);
      if (error === undefined) return;
      role.#cluster.log(`the session is still valid, but its renewal failed: ${error.message}`);
      Role.#renewAfter(RETRY_EVERY * session.lifetimeMs, reference, session);
    };
    setTimeout(() => void renew(), Math.max(ms, 0)).unref();
  }

  async #exchange(address: string, deadline: number, signal?: AbortSignal): Promise<errors.ThalwegError | undefined> {
    let token: string;
    try {
      token = readToken(this.#tokenFile);
    } catch (error) {
      return new errors.AuthenticationError(errors.messageOf(error), { reason: "UNAUTHENTICATED" });
    }
    const began = performance.now();
    const client = this.#cluster.connect(address);
    const options = { metadata: new Metadata(), deadline, signal };
    const answer = await callUnary({ address, client }, service.assumeRole, { role: this.#name, token }, options);
    client.close();
    if ("error" in answer) {
      const { error } = answer;
      error.message = `cannot exchange the token in ${this.#tokenFile}: ${error.message}`;
      // The call that needs the session has not been sent.
      return error.perhapsApplied ? errors.copy(error, false) : error;
    }
    const { accessKeyId: id, secret, lifetimeMs } = answer.response;
    this.#session = { key: { id, secret }, began, lifetimeMs: Number(lifetimeMs), isUsed: false };
    return signal?.aborted ? errors.noAnswer(address) : undefined;
  }
}

/** The role that the options or the environment name. */
export function findRole(cluster: Cluster, options: ClusterOptions, environment: NodeJS.ProcessEnv): Role | undefined {
  const isGiven = Boolean(options.role) || Boolean(options.tokenFile);
  if (options.credentials !== undefined && isGiven) {
    throw new errors.InvalidRequestError(
      "`credentials` cannot be used with `role` or `tokenFile`: specify a key or a token",
    );
  }
  if (options.credentials !== undefined || (!isGiven && environment.THALWEG_CREDENTIALS?.trim())) return undefined;
  const name = options.role ?? environment.THALWEG_ROLE?.trim() ?? "";
  const tokenFile = options.tokenFile ?? environment.THALWEG_TOKEN_FILE?.trim();
  if (tokenFile) return new Role(cluster, name, tokenFile);
  if (name === "") return undefined;
  throw new errors.InvalidRequestError(`the role \`${name}\` needs a token: set \`tokenFile\` or THALWEG_TOKEN_FILE`);
}

function readToken(path: string): string {
  let token: string;
  try {
    token = decode(readFileSync(path)).trim();
  } catch (error) {
    throw new errors.InvalidRequestError(`cannot read the token in ${path}: ${errors.messageOf(error)}`, {
      cause: error,
    });
  }
  if (token === "") throw new errors.InvalidRequestError(`${path} is empty: expected an OpenID Connect token`);
  return token;
}
