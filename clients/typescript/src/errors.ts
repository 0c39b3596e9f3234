/** Errors of the cluster as classes. */

import { type Metadata, type StatusObject, status as codes } from "@grpc/grpc-js";

import { remedyOfHandshake } from "./handshake.js";
import { ErrorInfo } from "./proto/google/rpc/error_details.js";
import { Status } from "./proto/google/rpc/status.js";
import { Error_Reason } from "./proto/thalweg/v1/error.js";
import type { PutFailure } from "./proto/thalweg/v1/plain.js";

/** Why a call has failed, for programs. Later versions of the cluster may name further reasons. */
export type Reason = keyof typeof Error_Reason | (string & {});

/** What a `ThalwegError` has besides its message. */
export interface ErrorDetails {
  reason?: Reason;
  perhapsApplied?: boolean;
  requestId?: string | undefined;
  cause?: unknown;
}

/** An error of a call to the cluster. The message names the cause and the remedy. */
export class ThalwegError extends Error {
  /** Why, for programs, such as `STREAM_NOT_FOUND`. */
  readonly reason: Reason;
  /** Whether the change may have been made although the call has failed. */
  readonly perhapsApplied: boolean;
  /** Finds the call in the logs of the nodes; absent if no node has answered. */
  declare readonly requestId: string | undefined;

  constructor(message: string, details: ErrorDetails = {}) {
    super(message, details.cause === undefined ? undefined : { cause: details.cause });
    this.reason = details.reason ?? "UNSPECIFIED";
    this.perhapsApplied = details.perhapsApplied ?? false;
    if (details.requestId !== undefined) this.requestId = details.requestId;
  }

  override get name(): string {
    return this.constructor.name;
  }
}

/** An argument is wrong. */
export class InvalidRequestError extends ThalwegError {
  constructor(message: string, details: ErrorDetails = {}) {
    super(message, { reason: "INVALID_ARGUMENT", ...details });
  }
}

/** The stream does not exist. */
export class StreamNotFoundError extends ThalwegError {}

/** The stream has no consumer group of this name. */
export class GroupNotFoundError extends ThalwegError {}

/** The cluster has no queue of this name. */
export class QueueNotFoundError extends ThalwegError {}

/** The cluster has no trigger of this name. */
export class TriggerNotFoundError extends ThalwegError {}

/** The stream or consumer group exists with other settings. */
export class AlreadyExistsError extends ThalwegError {}

/** The stream is in a state that does not allow the call at present: its shards are being changed, for example. */
export class InUseError extends ThalwegError {}

/** The cluster requires an access key, and the call has none that is valid; or it refuses the token. */
export class AuthenticationError extends ThalwegError {}

/** The access key does not allow the call. */
export class PermissionDeniedError extends ThalwegError {}

/** Another worker has joined the consumer group under the same member name. */
export class TakenOverError extends ThalwegError {}

/** No node answers, or none can serve the call at present. */
export class UnavailableError extends ThalwegError {}

const CLASSES: Readonly<Partial<Record<Reason, typeof ThalwegError>>> = {
  INVALID_ARGUMENT: InvalidRequestError,
  STREAM_NOT_FOUND: StreamNotFoundError,
  SHARD_NOT_FOUND: InvalidRequestError,
  GROUP_NOT_FOUND: GroupNotFoundError,
  JOB_NOT_FOUND: QueueNotFoundError,
  ALREADY_EXISTS: AlreadyExistsError,
  IN_USE: InUseError,
  UNAUTHENTICATED: AuthenticationError,
  PERMISSION_DENIED: PermissionDeniedError,
  TAKEN_OVER: TakenOverError,
  UNAVAILABLE: UnavailableError,
  THROTTLED: UnavailableError,
  DISK_FULL: UnavailableError,
  KEY_UNAVAILABLE: UnavailableError,
  TIMEOUT: UnavailableError,
  OUTCOME_UNKNOWN: UnavailableError,
  CORRUPT_DATA: UnavailableError,
};

/** Errors that another node, or the same one a moment later, may not return. */
const TRANSIENT: ReadonlySet<Reason> = new Set([
  "UNAVAILABLE",
  "THROTTLED",
  "DISK_FULL",
  "TIMEOUT",
  "OUTCOME_UNKNOWN",
  "CORRUPT_DATA",
  "INTERNAL",
  "NOT_LEADER",
]);

/** A node learns of a new stream, consumer group, queue or access key a moment after the node that made it. */
const PERHAPS_OUTDATED: ReadonlySet<Reason> = new Set([
  "STREAM_NOT_FOUND",
  "GROUP_NOT_FOUND",
  "JOB_NOT_FOUND",
  "UNAUTHENTICATED",
  "PERMISSION_DENIED",
]);

/**
 * How long such errors are taken for outdated. The call is made again during this time.
 * @internal
 */
export const MISSING_GRACE_MS = 1_000;

/** The reason of a status without details: it comes from the connection and not from a node. */
const REASONS_OF_CODES: Readonly<Partial<Record<codes, Reason>>> = {
  [codes.DEADLINE_EXCEEDED]: "TIMEOUT",
  [codes.INVALID_ARGUMENT]: "INVALID_ARGUMENT",
  [codes.RESOURCE_EXHAUSTED]: "THROTTLED",
  [codes.UNAUTHENTICATED]: "UNAUTHENTICATED",
  [codes.PERMISSION_DENIED]: "PERMISSION_DENIED",
};

/** How gRPC begins the message of a call that has not left, because there was no connection. */
const NOT_SENT = /^(No connection established(\. Last error: )?|(?=Name resolution failed))/;
/** What gRPC says of a reset with INADEQUATE_SECURITY. */
const RESET_AS_INSECURE = "Protocol not secure enough";
/** gRPC names a note that it often does not have. */
const NO_NOTE = /\.? Resolution note: *$/;

/** Errors of nodes whose certificate does not fit, or for which this side has none that does. */
const errorsOfCertificates = new WeakSet<ThalwegError>();

/** So begins what a node says to a client without a valid certificate. */
const TLS_DEMAND = "this port accepts only ";

/**
 * Whether the same call may succeed at another node or later, for example when a certificate is renewed.
 * @internal
 */
export function isTransient(error: ThalwegError): boolean {
  return TRANSIENT.has(error.reason) || errorsOfCertificates.has(error);
}

/** The delays that nodes have asked for with their errors. */
const delaysMs = new WeakMap<ThalwegError, number>();
const RETRY_AFTER_MAX_MS = 60_000;

/**
 * How long to wait at least before the next attempt.
 * @internal
 */
export function retryAfterMs(error: ThalwegError): number {
  return Math.min(delaysMs.get(error) ?? 0, RETRY_AFTER_MAX_MS);
}

/**
 * The addresses to which nodes have sent the client with their errors.
 * @internal
 */
export const redirects = new WeakMap<ThalwegError, string>();

/**
 * The errors with which a node only asks the client to reconnect.
 * @internal
 */
export const planned = new WeakSet<ThalwegError>();

/**
 * Errors of nodes that run a version without the call. During an upgrade, others may know it.
 * @internal
 */
export const errorsOfOldNodes = new WeakSet<ThalwegError>();

/**
 * Whether another node may know what the call names, or the call itself.
 * @internal
 */
export function mayBeOutdated(error: ThalwegError): boolean {
  return PERHAPS_OUTDATED.has(error.reason) || errorsOfOldNodes.has(error);
}

/**
 * Tells when further attempts cannot succeed, because the certificates do not fit at any node.
 * @internal
 */
export class Misfits {
  readonly #addresses = new Set<string>();
  readonly #nodes: number;

  constructor(nodes: number) {
    this.#nodes = nodes;
  }

  /** Notes why an attempt has failed. Returns whether the newest attempt at each node has failed for its certificate. */
  add(address: string, error: ThalwegError): boolean {
    if (errorsOfCertificates.has(error)) this.#addresses.add(address);
    else this.#addresses.delete(address);
    return this.#addresses.size === this.#nodes;
  }
}

/**
 * Of two errors of one call, the one to report: an attempt that ran out of time does not say why.
 * @internal
 */
export function clearest(earlier: ThalwegError | undefined, latest: ThalwegError): ThalwegError {
  return earlier === undefined || latest.reason !== "TIMEOUT" ? latest : earlier;
}

/**
 * The error after all attempts: names the nodes, the last cause, and what to check.
 * @internal
 */
export function unavailable(
  addresses: readonly string[],
  last: ThalwegError,
  ms: number,
  perhapsApplied = false,
): UnavailableError {
  return new UnavailableError(
    `no node could serve the request within ${ms / 1000} s (${addresses.join(", ")}): ${last.message}; check that ` +
      "the cluster is running, and verify the addresses in `endpoints` or THALWEG_ENDPOINT",
    { reason: last.reason, perhapsApplied, requestId: last.requestId },
  );
}

/**
 * The error for a call that a node has ended in order, as it does when it stops.
 * @internal
 */
export function endedByNode(address: string): UnavailableError {
  return new UnavailableError(`the node at ${address} ended the call`, { reason: "UNAVAILABLE" });
}

/**
 * The error for a node that is connected and has taken too long.
 * @internal
 */
export function noAnswer(address: string): UnavailableError {
  return new UnavailableError(`the node at ${address} did not answer in time`, { reason: "TIMEOUT" });
}

/**
 * The error for a node that runs a version without what the program wants. Another node may have it.
 * @internal
 */
export function ofOldNode(message: string, requestId?: string): ThalwegError {
  const error = new InvalidRequestError(message, { requestId });
  errorsOfOldNodes.add(error);
  return error;
}

/**
 * Throws an error if the answer to the creation of `what` lacks a setting.
 * @internal
 */
export function checkKept(what: string, areKept: Readonly<Record<string, boolean>>): void {
  for (const [name, isKept] of Object.entries(areKept)) {
    if (isKept) continue;
    const message = `${what} exists without \`${name}\`, which the node does not support: delete it and upgrade all nodes`;
    throw new InvalidRequestError(message, { perhapsApplied: true });
  }
}

/**
 * The id by which the logs of the nodes name a call, if a node has answered it.
 * @internal
 */
export function requestIdIn(metadata: Metadata): string | undefined {
  return metadata.get("x-request-id")[0]?.toString();
}

/**
 * The error for the status with which a call to the node at `address` has ended. `headersId` is the id of the request in
 * its headers. A call that is refused at once has no headers: its id comes with the status.
 * @internal
 */
export function fromStatus(status: StatusObject, address: string, headersId?: string): ThalwegError {
  const requestId = headersId ?? requestIdIn(status.metadata);
  const info = errorInfo(status.metadata.get("grpc-status-details-bin")[0]);
  if (info !== undefined) {
    const perhapsApplied = info.metadata.applied === "unknown";
    const error = withReason(status.details, { reason: info.reason, perhapsApplied, requestId });
    if (info.metadata.leader_address) redirects.set(error, info.metadata.leader_address);
    if (info.metadata.planned) planned.add(error);
    delaysMs.set(error, Number(info.metadata.retry_after_ms) || 0);
    if (status.details.startsWith(TLS_DEMAND)) errorsOfCertificates.add(error);
    return error;
  }
  if (status.code === codes.UNAVAILABLE && NOT_SENT.test(status.details)) {
    const why = status.details.replace(NOT_SENT, "").replace(NO_NOTE, "");
    const remedy = remedyOfHandshake(address, why);
    if (remedy !== undefined) {
      const error = new UnavailableError(remedy, { reason: "UNAVAILABLE" });
      errorsOfCertificates.add(error);
      return error;
    }
    return new UnavailableError(`cannot connect to ${address}: ${why}`, { reason: "UNAVAILABLE" });
  }
  if (status.code === codes.UNIMPLEMENTED) {
    return ofOldNode(`the node at ${address} runs a version that does not support this call: upgrade it`, requestId);
  }
  // gRPC turns some resets into the codes of refusals, although the node may have got the call (RFC 9113, 8.7).
  const reason =
    (status.details === RESET_AS_INSECURE ? undefined : REASONS_OF_CODES[status.code]) ?? "OUTCOME_UNKNOWN";
  const isUnknown = reason === "TIMEOUT" || reason === "OUTCOME_UNKNOWN" || reason === "THROTTLED";
  const message = isUnknown ? `no answer from ${address}: ${status.details || codes[status.code]}` : status.details;
  return withReason(message, { reason, perhapsApplied: isUnknown, requestId });
}

/**
 * The error for records that a node has not written. `requestId` is that of the call.
 * @internal
 */
export function fromFailure(failure: PutFailure, requestId: string | undefined): ThalwegError {
  // Later versions of the cluster may send further reasons.
  const reason = Error_Reason[failure.reason] as Reason | undefined;
  const { message, perhapsApplied } = failure;
  return withReason(message, { reason: reason ?? "UNSPECIFIED", perhapsApplied, requestId });
}

/**
 * The same error for another record, or for all attempts of a call.
 * @internal
 */
export function copy(error: ThalwegError, perhapsApplied: boolean): ThalwegError {
  return withReason(error.message, { reason: error.reason, perhapsApplied, requestId: error.requestId });
}

/**
 * What a caught value says.
 * @internal
 */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

function withReason(message: string, details: ErrorDetails & { reason: Reason }): ThalwegError {
  return new (CLASSES[details.reason] ?? ThalwegError)(message, details);
}

function errorInfo(details: string | Buffer | undefined): ErrorInfo | undefined {
  if (!Buffer.isBuffer(details)) return undefined;
  return Status.decode(details)
    .details.filter((detail) => detail.typeUrl.endsWith("/google.rpc.ErrorInfo"))
    .map((detail) => ErrorInfo.decode(detail.value))
    .find((info) => info.domain === "thalweg");
}
