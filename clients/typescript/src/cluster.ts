/** A cluster: the addresses of its nodes, and what a client shows to them. */

import { type ChannelOptions, credentials, Metadata } from "@grpc/grpc-js";

import { type AccessKey, authorize, findAccessKey, readAccessKey } from "./access-key.js";
import { Connection } from "./connection.js";
import { InvalidRequestError, messageOf } from "./errors.js";
import { checkOptions } from "./options.js";
import { findRole, type Role } from "./role.js";
import { Tls } from "./tls.js";

const DEFAULT_ENDPOINT = "127.0.0.1:4567";
const PORTS: Readonly<Record<string, string>> = { "http://": "80", "https://": "443" };
const ENDPOINT = /^(https?:\/\/)?([a-z0-9._-]+|\[[0-9a-f:.]+\])(?::(\d{1,5}))?\/*$/i;
const LOOPBACK = /^(localhost|127[0-9.]+|\[::1\]):\d+$/;

const SILENCE_MS = 10_000;

const CHANNEL_OPTIONS: ChannelOptions = {
  // A record may have 10 MiB, and comes with its key.
  "grpc.max_receive_message_length": 16 * 1024 * 1024,
  // Each channel connects at once. Otherwise it would wait for the back-off of an earlier one to the same node.
  "grpc.use_local_subchannel_pool": 1,
  // The library repeats calls itself, at other nodes.
  "grpc.enable_retries": 0,
  "grpc.service_config_disable_resolution": 1,
  "grpc.enable_http_proxy": 0,
};

/** Where a cluster is, and what it needs to see. Each option has a default from the environment. */
export interface ClusterOptions {
  /** `host:port` or `https://host:port` of one or more nodes. Default: `THALWEG_ENDPOINT`, or else 127.0.0.1:4567. */
  endpoints?: string | readonly string[] | undefined;
  /**
   * The access key, or the path of a file with it. Default: the file in `THALWEG_CREDENTIALS`, or else
   * `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`.
   */
  credentials?: AccessKey | string | undefined;
  /**
   * In place of an access key, a file with an OpenID Connect token, which is exchanged for a session of a role. Each
   * renewal reads the file again. Default: `THALWEG_TOKEN_FILE`.
   */
  tokenFile?: string | undefined;
  /** The name of that role. Default: `THALWEG_ROLE`, or else the only role that trusts the token. */
  role?: string | undefined;
  /**
   * PEM file with the authorities whose certificates are trusted. With it, an endpoint without `http://` means TLS.
   * Default: `THALWEG_TLS_AUTHORITY`, or else the authorities that Node.js trusts.
   */
  tlsAuthority?: string | undefined;
  /** PEM file with the certificate to show to nodes that demand one. Default: `THALWEG_TLS_CERTIFICATE`. */
  tlsCertificate?: string | undefined;
  /** PEM file with its private key. Default: `THALWEG_TLS_KEY`. */
  tlsKey?: string | undefined;
  /** The zone of this process, whose nodes it prefers. Default: `THALWEG_ZONE`. */
  zone?: string | undefined;
  /**
   * The compression of records on the network. Default: `THALWEG_COMPRESSION`, or else `"auto"`, which compresses unless
   * the node is on this machine or in this zone.
   */
  compression?: "auto" | "gzip" | "none" | undefined;
  /**
   * Gets a line when a producer, worker or reader connects again, when a worker waits for a shard, when a
   * handler of a queue fails, and when the program ends before its records are written. Default: `console.warn`.
   */
  log?: ((message: string) => void) | undefined;
}

/** Where a cluster is. Producers, workers and the other classes take it as `cluster`. */
export class Cluster {
  /** `host:port` of each node. */
  readonly addresses: readonly string[];
  /** @internal */
  readonly log: (message: string) => void;
  /** @internal */
  readonly role: Role | undefined;
  /** @internal */
  readonly zone: string;
  /** @internal */
  readonly compression: string;
  readonly #accessKey: AccessKey | undefined;
  readonly #tls: Tls | undefined;

  /** Reads the files; connects to no node. Each new connection reads the TLS files again. */
  constructor(options: ClusterOptions = {}) {
    checkOptions("new Cluster", options);
    const environment = process.env;
    const endpoints = parseEndpoints(options.endpoints, environment.THALWEG_ENDPOINT);
    this.addresses = endpoints.map((endpoint) => endpoint.address);
    this.zone = (options.zone ?? environment.THALWEG_ZONE ?? "").trim();
    this.compression = (options.compression ?? environment.THALWEG_COMPRESSION ?? "").trim() || "auto";
    if (/[^ -~]/.test(this.zone)) {
      throw new InvalidRequestError(`the zone "${this.zone}" is not printable ASCII: use the \`zone\` of a node`);
    }
    if (!["auto", "gzip", "none"].includes(this.compression)) {
      throw new InvalidRequestError(`the compression is "${this.compression}": expected auto, gzip or none`);
    }
    const log = options.log ?? ((message) => console.warn(`thalweg: ${message}`));
    this.log = (message) => {
      try {
        log(message);
      } catch (error) {
        // Otherwise it would end what goes on in the background, and the program would wait for ever.
        process.emitWarning(`the function \`log\` of the cluster has failed: ${messageOf(error)}`, "ThalwegWarning");
      }
    };

    this.role = findRole(this, options, environment);
    const key = options.credentials;
    if (key !== undefined) this.#accessKey = typeof key === "string" ? readAccessKey(key) : key;
    else if (this.role === undefined) this.#accessKey = findAccessKey(environment);

    const authority = options.tlsAuthority ?? environment.THALWEG_TLS_AUTHORITY;
    const certificate = options.tlsCertificate ?? environment.THALWEG_TLS_CERTIFICATE;
    const tlsKey = options.tlsKey ?? environment.THALWEG_TLS_KEY;
    if (Boolean(certificate) !== Boolean(tlsKey)) {
      throw new InvalidRequestError(
        "`tlsCertificate` and `tlsKey` must be set together: specify both files or neither",
      );
    }
    const schemes = new Set(endpoints.map((endpoint) => endpoint.scheme));
    const isSecure = schemes.has("https://") || (Boolean(authority) && !schemes.has("http://"));
    this.#tls = isSecure ? new Tls({ authority, key: tlsKey, certificate }) : undefined;
  }

  /**
   * The addresses in random order, so that clients spread over the nodes.
   * @internal
   */
  shuffledAddresses(): string[] {
    return this.addresses
      .map((address) => ({ address, place: Math.random() }))
      .sort((one, other) => one.place - other.place)
      .map(({ address }) => address);
  }

  /**
   * Connects for one call. After `silenceMs` without a message, the node has to show that it is there.
   * @internal
   */
  connect(address: string, silenceMs = SILENCE_MS, options: ChannelOptions = {}): Connection {
    const security = this.#tls?.securityFor(address);
    return new Connection(address, security?.credentials ?? credentials.createInsecure(), {
      ...CHANNEL_OPTIONS,
      ...security?.options,
      ...options,
      // Finds a connection whose other end is gone, if that node sends no heartbeats.
      "grpc.keepalive_time_ms": silenceMs,
      "grpc.keepalive_timeout_ms": silenceMs,
    });
  }

  /**
   * Whether the settings allow compression on the way to this node.
   * @internal
   */
  compresses(address: string): boolean {
    return this.compression === "gzip" || (this.compression === "auto" && !LOOPBACK.test(address));
  }

  /**
   * What a call of this method shows to the node.
   * @internal
   */
  metadata(method: string, client?: Connection): Metadata {
    const metadata = new Metadata();
    metadata.set("thalweg-heartbeats", "1");
    metadata.set("thalweg-partial-responses", "1");
    if (this.zone !== "") metadata.set("thalweg-zone", this.zone);
    if (client?.mayRedirect) metadata.set("thalweg-redirect", "1");
    if (client && this.compresses(client.address)) metadata.set("thalweg-compression", this.compression);
    const key = this.role?.useSession() ?? this.#accessKey;
    if (key !== undefined) metadata.set("authorization", authorize(key, method));
    return metadata;
  }
}

interface Endpoint {
  scheme: string;
  address: string;
}

function parseEndpoints(given: string | readonly string[] | undefined, fromEnvironment = ""): Endpoint[] {
  const texts = [given ?? fromEnvironment].flat().flatMap((text) => text.split(","));
  const named = texts.filter((text) => text.trim() !== "");
  if (named.length === 0 && given !== undefined) {
    throw new InvalidRequestError("`endpoints` is empty: specify at least one host:port");
  }
  return (named.length === 0 ? [DEFAULT_ENDPOINT] : named).map(parseEndpoint);
}

function parseEndpoint(given: string): Endpoint {
  // `trim` also removes a byte order mark.
  const [, prefix = "", host, givenPort] = ENDPOINT.exec(given.trim()) ?? [];
  const scheme = prefix.toLowerCase();
  const port = Number(givenPort ?? PORTS[scheme]);
  if (host === undefined || !(port >= 1 && port <= 65_535)) {
    throw new InvalidRequestError(
      `${JSON.stringify(given)} is not an endpoint: expected host:port, such as ${DEFAULT_ENDPOINT}`,
    );
  }
  return { scheme, address: `${host}:${port}` };
}
