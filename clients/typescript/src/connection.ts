/** A connection to one node, which notices when that node has lost power or is frozen. */

import type { Socket } from "node:net";

import { ChannelCredentials, type ChannelOptions, Client, type experimental } from "@grpc/grpc-js";

import { avoid, numeric, SCHEME } from "./addresses.js";
import * as errors from "./errors.js";

/** Silence is counted in ticks, so that a blocked event loop is not held against the node. */
const TICK_MS = 200;
const PROBE_AFTER_MS = 1_000;
const SILENCE_MAX_MS = 3_000;
/** Any answer shows that the node is alive. gRPC's pings would also time out behind a large message. */
const PROBE = "/grpc.health.v1.Health/Check";

/** Collects the sockets of a channel, with the numeric address of each. */
class Watching extends ChannelCredentials {
  readonly sockets = new Map<Socket, string>();
  readonly #inner: ChannelCredentials;

  constructor(inner: ChannelCredentials) {
    super();
    this.#inner = inner;
  }

  _isSecure(): boolean {
    return this.#inner._isSecure();
  }

  _equals(other: ChannelCredentials): boolean {
    return other === this;
  }

  _createSecureConnector(
    ...given: Parameters<ChannelCredentials["_createSecureConnector"]>
  ): experimental.SecureConnector {
    const connector = this.#inner._createSecureConnector(...given);
    const connect = connector.connect.bind(connector);
    connector.connect = (socket) => {
      for (const earlier of this.sockets.keys()) if (earlier.destroyed) this.sockets.delete(earlier);
      this.sockets.set(socket, numeric(socket.remoteAddress ?? "", socket.remotePort ?? 0));
      return connect(socket);
    };
    return connector;
  }
}

export class Connection extends Client {
  /** Whether the node has sent a heartbeat. It then does so in later calls too. */
  hasHeartbeats = false;
  /** Whether the node may send a long call to another one in the client's zone. */
  mayRedirect = false;
  /** Whether the node has accepted the latest long call. */
  isAccepted = false;
  readonly address: string;
  readonly #sockets: Map<Socket, string>;

  constructor(address: string, credentials: ChannelCredentials, options: ChannelOptions) {
    const watching = new Watching(credentials);
    super(`${SCHEME}:${address}`, watching, options);
    this.address = address;
    this.#sockets = watching.sockets;
  }

  /** The numeric address of the node. */
  get peer(): string {
    return [...this.#sockets].sort(([one], [other]) => other.bytesRead - one.bytesRead)[0]?.[1] ?? this.address;
  }

  /** Lets later connections prefer the other addresses of the name, if another node may not have this error. */
  avoidAfter(error: errors.ThalwegError): void {
    if (errors.isTransient(error)) avoid(this.peer);
  }

  /**
   * Calls `onSilence` if no byte comes although `isDue`. Bytes count, because a message can take long on a slow network.
   * Returns the function that ends this.
   */
  watch(isDue: () => boolean, onSilence: (error: errors.ThalwegError) => void): () => void {
    let known = 0;
    let silentMs = 0;
    const timer = setInterval(() => {
      const bytes = [...this.#sockets.keys()].reduce((sum, socket) => sum + socket.bytesRead, 0);
      silentMs = (bytes === known && (bytes === 0 || isDue()) ? silentMs : 0) + TICK_MS;
      known = bytes;
      if (silentMs === PROBE_AFTER_MS && bytes > 0 && !this.hasHeartbeats) this.#probe();
      if (silentMs !== SILENCE_MAX_MS) return;
      const message = `no answer from ${this.address}: the node stopped responding`;
      const details = { reason: "OUTCOME_UNKNOWN", perhapsApplied: true };
      onSilence(bytes === 0 ? errors.noAnswer(this.address) : new errors.UnavailableError(message, details));
    }, TICK_MS).unref();
    return () => clearInterval(timer);
  }

  /** Also destroys the sockets. Bytes that a dead node never reads would keep the process alive. */
  override close(): void {
    super.close();
    setImmediate(() => this.#sockets.forEach((_, socket) => socket.destroy()));
  }

  #probe(): void {
    const empty = (): Buffer => Buffer.alloc(0);
    this.makeUnaryRequest(PROBE, empty, empty, {}, { deadline: Date.now() + SILENCE_MAX_MS }, () => undefined);
  }
}
