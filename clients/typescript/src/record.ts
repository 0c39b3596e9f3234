/** A record as programs read it. */

import type { WorkRecord } from "./proto/thalweg/v1/groups.js";

/** The furthest from 1970 that a `Date` can be. A producer may give any number. */
const DATE_MAX_MS = 8.64e15;
const NO_HEADERS: readonly Header[] = Object.freeze([]);

/** A name and a value that travel with a record. `null` is Kafka's null, which differs from an empty value. */
export type Header = readonly [name: string, value: Buffer | null];

/** A record of a stream. */
export class ReadRecord {
  /** The data, as it was written. */
  readonly data: Buffer;
  /** Records of one partition key come in the order in which they were written. */
  readonly partitionKey: string;
  /** The explicit hash key in decimal, if the record was written with one. */
  readonly explicitHashKey: string | undefined;
  /** The number of the shard. */
  readonly shard: number;
  /** The position in the shard. */
  readonly sequenceNumber: string;
  /**
   * The place in the record that the Kinesis Producer Library has packed it in, if it has. Records that were packed
   * together have the same sequence number.
   */
  readonly subSequenceNumber: number | undefined;
  /** When the cluster received the record. */
  readonly arrived: Date;
  /**
   * How much newer the newest record of the shard was when this one came, in milliseconds. 0 if this one was the newest,
   * and for records of a queue.
   */
  readonly millisBehindLatest: number;
  /** In the order in which they were written. A name may occur several times. */
  readonly headers: readonly Header[];
  /** The time that the producer gave, if it gave one. */
  readonly producerTime: Date | undefined;
  /** The key that a producer of Kafka gave, if it is not 1 to 256 characters. `partitionKey` is its MD5 then. */
  readonly binaryKey: Buffer | undefined;
  /** Whether a producer of Kafka wrote the record without a key. The node has chosen `partitionKey` then. */
  readonly hasNullKey: boolean;
  /** Whether a producer of Kafka wrote the record with the value null. `data` is empty then. */
  readonly isTombstone: boolean;
  /**
   * Set only if a producer needs it to forward the record unchanged. It is plain data in an ordinary property, so that
   * copies such as `{ ...record }` and those of `structuredClone` keep it.
   * @internal
   */
  declare readonly asRead?: { readonly partitionKey: string; readonly producerTimeMs: string | undefined };

  /** @internal */
  constructor(message: WorkRecord, millisBehindLatest: number, shard: number) {
    this.data = message.data;
    this.partitionKey = message.partitionKey;
    this.explicitHashKey = message.explicitHashKey || undefined;
    this.shard = shard;
    this.sequenceNumber = message.sequenceNumber;
    this.subSequenceNumber = message.subSequenceNumber;
    this.arrived = new Date(Number(message.arrivedMs));
    this.millisBehindLatest = millisBehindLatest;
    this.headers =
      message.headers.length === 0 ? NO_HEADERS : message.headers.map(({ name, value }) => [name, value ?? null]);
    this.producerTime = message.producerTimeMs === undefined ? undefined : dateOf(message.producerTimeMs);
    this.binaryKey = message.binaryKey;
    this.hasNullKey = message.hasNullKey;
    this.isTombstone = message.isTombstone;
    if (hasKafkaFields(message) || Math.abs(this.producerTime?.getTime() ?? 0) === DATE_MAX_MS) {
      this.asRead = { partitionKey: message.partitionKey, producerTimeMs: message.producerTimeMs?.toString() };
    }
  }

  /** The value of the last header with this name. `undefined` if there is none, or if its value is null. */
  header(name: string): Buffer | undefined {
    for (let place = this.headers.length - 1; place >= 0; place--) {
      const [found, value] = this.headers[place]!;
      if (found === name) return value ?? undefined;
    }
    return undefined;
  }
}

/** The fields that only a Kafka producer sets. */
export type KafkaFields = Pick<WorkRecord, "binaryKey" | "hasNullKey" | "isTombstone">;

/** Whether the record is a tombstone, or has a null or binary key. */
export function hasKafkaFields({ binaryKey, hasNullKey, isTombstone }: KafkaFields): boolean {
  return binaryKey !== undefined || hasNullKey || isTombstone;
}

/** A producer time, clamped to the range of `Date`. */
export function dateOf(millis: bigint): Date {
  return new Date(Math.min(Math.max(Number(millis), -DATE_MAX_MS), DATE_MAX_MS));
}

/** The bytes of a record that count towards the bounds of a worker. */
export function bytesOf({ data, partitionKey, binaryKey, headers }: WorkRecord): number {
  let bytes = data.length + partitionKey.length + (binaryKey?.length ?? 0);
  for (const { name, value } of headers) bytes += name.length + (value?.length ?? 0);
  return bytes;
}

/** The records of one message of a node, which has the delay of the last one. */
interface Received {
  readonly records: readonly WorkRecord[];
  readonly millisBehindLatest: bigint;
}

/** How far a record is behind the newest one of its shard. */
export function delayOf(record: WorkRecord, { records, millisBehindLatest }: Received): number {
  const last = records.at(-1)!;
  // Others are behind at least the last one.
  const behindLast = record === last ? 0 : Math.max(1, Number(last.arrivedMs - record.arrivedMs));
  return Number(millisBehindLatest) + behindLast;
}
