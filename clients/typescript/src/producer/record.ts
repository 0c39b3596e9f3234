/** A record as a program writes it, and the check before it is sent. */

import { InvalidRequestError } from "../errors.js";
import type { PutRecord } from "../proto/thalweg/v1/plain.js";
import { activeTraceparent } from "../tracing.js";
import { attributeBytes, keepAsRead, type NewHeaders, toHeaders, toMillis } from "./attributes.js";

const KEY_CHARACTERS_MAX = 256;
/** Most bytes of data, partition key and headers together that any stream takes. */
export const RECORD_BYTES_MAX = 10 * 1024 * 1024;
const HASH_KEY_END = 1n << 128n;

/** A record to write. A record that was read is one too, and keeps its Kafka tombstone, null key or binary key. */
export interface NewRecord {
  /** 1 to 256 characters. Records of one partition key are in one shard, and stay in order. */
  partitionKey: string;
  /** Text is written as UTF-8. */
  data: Uint8Array | string;
  /** Determines the shard in place of the partition key: a number below 2^128. Usually absent. */
  explicitHashKey?: bigint | string | undefined;
  /** They count towards the record's size. A name has at most 65,535 bytes. */
  headers?: NewHeaders | undefined;
  /** The time of the event. */
  producerTime?: Date | undefined;
}

/** The message for a record. Its data is a copy: the program may change its own at once. */
export function toMessage(record: NewRecord): PutRecord {
  if (typeof (record as unknown) !== "object") {
    throw new InvalidRequestError(
      "a record is an object with `partitionKey` and `data`: write `send({ partitionKey, data })`",
    );
  }
  const { partitionKey, data, explicitHashKey } = record;
  if (typeof partitionKey !== "string" || partitionKey === "") {
    throw new InvalidRequestError("the record has no partition key: `partitionKey` must have 1 to 256 characters");
  }
  // Characters outside of the basic plane have two code units, and count once.
  const characters = partitionKey.length <= KEY_CHARACTERS_MAX ? 0 : Array.from(partitionKey).length;
  if (characters > KEY_CHARACTERS_MAX) {
    const start = JSON.stringify(partitionKey.slice(0, 20));
    throw new InvalidRequestError(
      `the partition key that begins with ${start} has ${characters} characters: at most ${KEY_CHARACTERS_MAX} are ` +
        "allowed; use a hash of it as the partition key",
    );
  }
  if (typeof data !== "string" && !(data instanceof Uint8Array)) {
    throw new InvalidRequestError("`data` must be a string or bytes: use JSON.stringify for objects");
  }
  const bytes = typeof data === "string" ? Buffer.from(data) : Buffer.from(data);
  const message: PutRecord = {
    partitionKey,
    data: bytes,
    explicitHashKey: hashKey(explicitHashKey),
    headers: toHeaders(record.headers),
    producerTimeMs: toMillis(record.producerTime),
    traceparent: activeTraceparent(),
    binaryKey: undefined,
    hasNullKey: false,
    isTombstone: false,
  };
  keepAsRead(record, message);
  const size = bytes.length + attributeBytes(message);
  if (size + Buffer.byteLength(partitionKey) > RECORD_BYTES_MAX) {
    throw new InvalidRequestError(
      `the record has ${size} bytes: at most 10 MiB are allowed, including the partition key; store the data ` +
        "elsewhere and send a reference",
    );
  }
  return message;
}

function hashKey(given: bigint | string | undefined): string {
  if (given === undefined || given === "") return "";
  const text = String(given);
  if (!/^\d{1,39}$/.test(text) || BigInt(text) >= HASH_KEY_END) {
    throw new InvalidRequestError(`the explicit hash key ${text} is not a decimal number below 2^128`);
  }
  return text;
}
