/** The headers, producer time and Kafka fields of a new record: their forms, their size and their limits. */

import { types } from "node:util";

import { InvalidRequestError } from "../errors.js";
import type { Header } from "../proto/thalweg/v1/groups.js";
import type { PutRecord, PutResponse } from "../proto/thalweg/v1/plain.js";
import { dateOf, hasKafkaFields, type ReadRecord } from "../record.js";

const NAME_BYTES_MAX = 65_535;
/** What the batch format of record.proto needs besides names and values. */
const FORMAT_BYTES = { flags: 1, time: 8, lengths: 6, keyLength: 4 };
/** Shared by all messages without headers. */
const NO_HEADERS: Header[] = [];

/** Text is written as UTF-8. `null` is Kafka's null, which differs from an empty value. */
export type HeaderValue = Uint8Array | string | null;

/** An object, or pairs of a name and a value, as a `Map` has them. In a list of pairs, a name may occur several times. */
export type NewHeaders = Readonly<Record<string, HeaderValue>> | Iterable<readonly [name: string, value: HeaderValue]>;

/** The headers for a message. Their values are copies. */
export function toHeaders(given: NewHeaders | undefined): Header[] {
  if (given === undefined) return NO_HEADERS;
  if (typeof given !== "object" || (given as unknown) === null) throw wrongForm();
  const pairs: unknown[] = Symbol.iterator in given ? Array.from(given) : Object.entries(given);
  return pairs.map(toHeader);
}

function toHeader(pair: unknown): Header {
  if (!Array.isArray(pair) || pair.length !== 2) throw wrongForm();
  const [name, value] = pair as unknown[];
  if (typeof name !== "string") throw wrongForm();
  const nameBytes = Buffer.byteLength(name);
  if (nameBytes > NAME_BYTES_MAX) {
    throw new InvalidRequestError(`a header name has ${nameBytes} bytes, but the maximum is ${NAME_BYTES_MAX}`);
  }
  if (value === null) return { name, value: undefined };
  if (typeof value === "string") return { name, value: Buffer.from(value) };
  if (types.isUint8Array(value)) return { name, value: Buffer.from(value) };
  throw new InvalidRequestError(
    `the value of the header ${JSON.stringify(name)} must be a string or bytes: convert it, or omit the header`,
  );
}

function wrongForm(): InvalidRequestError {
  return new InvalidRequestError("invalid `headers`: expected an object, or a list of pairs `[name, value]`");
}

/** The producer's time for a message. */
export function toMillis(time: Date | undefined): bigint | undefined {
  if (time === undefined) return undefined;
  if (!types.isDate(time) || Number.isNaN(time.getTime())) {
    throw new InvalidRequestError("`producerTime` is not a valid `Date`: use `new Date(milliseconds)` for a number");
  }
  return BigInt(time.getTime());
}

/**
 * If the record was read from a stream, adds to its message what `NewRecord` cannot express. A partition key, data or
 * producer time that the program has set since then takes precedence.
 */
export function keepAsRead(record: object, message: PutRecord): void {
  const { asRead, binaryKey, hasNullKey, isTombstone } = record as Partial<ReadRecord>;
  if (asRead === undefined) return;
  if (message.partitionKey === asRead.partitionKey) {
    message.binaryKey = binaryKey === undefined ? undefined : Buffer.from(binaryKey);
    message.hasNullKey = hasNullKey === true;
  }
  message.isTombstone = isTombstone === true && message.data.length === 0;
  if (asRead.producerTimeMs !== undefined) {
    const exact = BigInt(asRead.producerTimeMs);
    if (message.producerTimeMs === toMillis(dateOf(exact))) message.producerTimeMs = exact;
  }
}

function hasAttributes(message: PutRecord): boolean {
  return message.headers.length > 0 || message.producerTimeMs !== undefined || hasKafkaFields(message);
}

/** Names the part of a written record that a node of an earlier release has ignored, if any. */
export function droppedAttributes(message: PutRecord, response: PutResponse): string | undefined {
  if (!response.keepsHeaders && hasAttributes(message)) return "headers and producer time";
  if (!response.keepsKafkaFields && hasKafkaFields(message)) return "Kafka key or tombstone";
  return undefined;
}

/** What the headers, the time and the Kafka fields add to the size of a record, as the cluster counts it. */
export function attributeBytes(message: PutRecord): number {
  if (!hasAttributes(message)) return 0;
  const timeBytes = message.producerTimeMs === undefined ? 0 : FORMAT_BYTES.time;
  const keyBytes = message.binaryKey === undefined ? 0 : FORMAT_BYTES.keyLength + message.binaryKey.length;
  return message.headers.reduce(
    (sum, { name, value }) => sum + FORMAT_BYTES.lengths + Buffer.byteLength(name) + (value?.length ?? 0),
    FORMAT_BYTES.flags + timeBytes + keyBytes,
  );
}
