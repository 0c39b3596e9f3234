/** The TLS files of a client, and how a connection uses them. */

import { readFileSync } from "node:fs";
import { isIP } from "node:net";
import { checkServerIdentity, type PeerCertificate } from "node:tls";

import { type ChannelCredentials, type ChannelOptions, credentials } from "@grpc/grpc-js";

import { InvalidRequestError, messageOf } from "./errors.js";

/** The server name that is sent to an IP address. The domain is reserved, so it selects no site of a proxy. */
const NO_SERVER_NAME = "ip-address.invalid";

/**
 * How a connection is protected.
 * @internal
 */
export interface Security {
  credentials: ChannelCredentials;
  options: ChannelOptions;
}

/**
 * The paths of the PEM files.
 * @internal
 */
export interface TlsPaths {
  authority: string | undefined;
  key: string | undefined;
  certificate: string | undefined;
}

type Pems = readonly [authority: Buffer | null, key: Buffer | null, certificate: Buffer | null];

/**
 * Reads the files again for each connection, because certificates are renewed on disk.
 * @internal
 */
export class Tls {
  readonly #paths: TlsPaths;
  #pems: Pems;

  /** Throws if the files cannot be used. */
  constructor(paths: TlsPaths) {
    this.#paths = paths;
    this.#pems = readPems(paths);
    credentials.createSsl(...this.#pems);
  }

  /** `address` is `host:port`. While the files cannot be used, the earlier ones serve. */
  securityFor(address: string): Security {
    const host = address.slice(0, address.lastIndexOf(":")).replace(/^\[|\]$/g, "");
    try {
      const pems = readPems(this.#paths);
      const security = secure(host, pems);
      this.#pems = pems;
      return security;
    } catch {
      return secure(host, this.#pems);
    }
  }
}

/**
 * grpc-js always sends the host as the server name, and Node.js 26 refuses an IP address there. Another name is then
 * sent, and the certificate is still checked against the address.
 */
function secure(host: string, pems: Pems): Security {
  if (isIP(host) === 0) return { credentials: credentials.createSsl(...pems), options: {} };
  const verify = { checkServerIdentity: (_: string, peer: PeerCertificate) => checkServerIdentity(host, peer) };
  return {
    credentials: credentials.createSsl(...pems, verify),
    options: { "grpc.ssl_target_name_override": NO_SERVER_NAME },
  };
}

function readPems({ authority, key, certificate }: TlsPaths): Pems {
  return [readPem(authority), readPem(key), readPem(certificate)];
}

function readPem(path: string | undefined): Buffer | null {
  if (!path) return null;
  let content: Buffer;
  try {
    content = readFileSync(path);
  } catch (error) {
    throw new InvalidRequestError(`cannot read the PEM file ${path}: ${messageOf(error)}`, { cause: error });
  }
  if (!content.includes("-----BEGIN")) {
    throw new InvalidRequestError(`${path} is not a PEM file: expected a line \`-----BEGIN ...\``);
  }
  return content;
}
