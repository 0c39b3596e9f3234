/** A call with messages in both directions, which lasts until one side ends it. */

import { type CallOptions, type ClientDuplexStream, connectivityState, status as codes } from "@grpc/grpc-js";

import type { Cluster } from "./cluster.js";
import type { Connection } from "./connection.js";
import * as errors from "./errors.js";
import type { Method } from "./unary-call.js";

/** A node that hangs accepts connections and does not answer. */
export const CONNECT_TIMEOUT_MS = 5_000;
/** A flag of one message, which gRPC takes in place of an encoding. */
const NO_COMPRESS = 2;

interface Events<Response> {
  /** The node is connected: what is written leaves. */
  onConnected?: () => void;
  /** The node has accepted the call, and named it. */
  onAccepted?: () => void;
  onResponse: (response: Response) => void;
  /** Whether the program takes responses. Otherwise flow control may hold the heartbeats back. Default: always. */
  isReading?: () => boolean;
}

export class DuplexCall<Request, Response> {
  /** Absent while the call waits for the session of a role. */
  #call: ClientDuplexStream<Request, Response> | undefined;
  /** What was written during that wait. */
  readonly #early: Request[] = [];
  readonly #breaking = new AbortController();
  #breakReason: errors.ThalwegError | undefined;
  #isEndedHere = false;
  #hasEnded = false;
  /** The id by which the logs of the nodes name the call, once its headers are there. */
  requestId: string | undefined;
  /** Resolves when the call has ended: with the error, or with nothing if this side has ended it in order. */
  readonly ended: Promise<errors.ThalwegError | undefined>;

  constructor(
    cluster: Cluster,
    client: Connection,
    method: Method<Request, Response>,
    events: Events<Response>,
    { connectTimeoutMs = CONNECT_TIMEOUT_MS, ...options }: CallOptions & { connectTimeoutMs?: number } = {},
  ) {
    const { path, requestSerialize, responseDeserialize } = method;
    const { address } = client;
    const start = async (): Promise<errors.ThalwegError | undefined> => {
      const metadata = cluster.metadata(path, client);
      const call = client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize, metadata, options);
      const deadline = Date.now() + connectTimeoutMs;
      // The caller gets this object before the first event.
      queueMicrotask(() => this.#awaitConnection(client, address, deadline, events.onConnected));
      const isDue = (): boolean => client.hasHeartbeats && (events.isReading?.() ?? true);
      const unwatch = client.watch(isDue, (silence) => this.break(silence));
      const error = await this.#run(call, address, events);
      unwatch();
      client.isAccepted = this.requestId !== undefined;
      return error && cluster.role ? cluster.role.noteFailure(error) : error;
    };
    this.ended = cluster.role?.needsSession
      ? cluster.role
          .openSession(address, Date.now() + connectTimeoutMs, this.#breaking.signal)
          .then((error) => this.#breakReason ?? error ?? errorIfClosed(client, address) ?? start())
      : start();
  }

  #run(
    call: ClientDuplexStream<Request, Response>,
    address: string,
    events: Events<Response>,
  ): Promise<errors.ThalwegError | undefined> {
    this.#call = call;
    call.on("data", events.onResponse);
    call.on("metadata", (metadata) => {
      this.requestId = errors.requestIdIn(metadata);
      if (this.requestId !== undefined) events.onAccepted?.();
    });
    // The status has the same facts, and also comes after a call that has ended in order.
    call.on("error", () => undefined);
    for (const request of this.#early.splice(0)) call.write(request);
    if (this.#isEndedHere) call.end();
    return new Promise((resolve) => {
      call.on("status", (status) => {
        this.#hasEnded = true;
        if (this.#breakReason !== undefined) resolve(this.#breakReason);
        else if (status.code !== codes.OK) resolve(errors.fromStatus(status, address, this.requestId));
        else resolve(this.#isEndedHere ? undefined : errors.endedByNode(address));
      });
    });
  }

  get isWritable(): boolean {
    return this.#call?.writable === true && this.#breakReason === undefined;
  }

  get hasUnsent(): boolean {
    return (this.#call?.writableLength ?? 0) > 0;
  }

  write(request: Request, { mayCompress = false } = {}): void {
    if (this.#call === undefined) this.#early.push(request);
    else this.#call.write(request, (mayCompress ? 0 : NO_COMPRESS) as unknown as BufferEncoding);
  }

  /** Ends this side. The node answers what it has received, and then ends the call. */
  end(): void {
    this.#isEndedHere = true;
    this.#call?.end();
  }

  /** Ends both sides at once. */
  break(reason: errors.ThalwegError): void {
    this.#breakReason ??= reason;
    this.#breaking.abort();
    this.#call?.cancel();
  }

  /** Does not use `waitForReady` of the client, which connects a closed client again. */
  #awaitConnection(client: Connection, address: string, deadline: number, onConnected = (): void => undefined): void {
    if (this.#hasEnded) return;
    const channel = client.getChannel();
    const state = channel.getConnectivityState(false);
    if (state === connectivityState.READY) {
      onConnected();
      return;
    }
    const closed = errorIfClosed(client, address);
    if (closed !== undefined) {
      // The client was closed before it was connected. Nothing else ends the call then.
      this.break(closed);
      return;
    }
    channel.watchConnectivityState(state, deadline, (error) => {
      if (error === undefined) {
        this.#awaitConnection(client, address, deadline, onConnected);
      } else if (!this.#hasEnded) {
        this.break(errors.noAnswer(address));
      }
    });
  }
}

function errorIfClosed(client: Connection, address: string): errors.ThalwegError | undefined {
  if (client.getChannel().getConnectivityState(false) !== connectivityState.SHUTDOWN) return undefined;
  return new errors.UnavailableError(`the connection to ${address} was closed`, { reason: "UNAVAILABLE" });
}
