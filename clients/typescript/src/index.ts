/**
 * Client of Thalweg: writes records to streams, and reads them, also as workers of consumer groups and queues.
 *
 * ```ts
 * import { Groups, read, Worker } from "thalweg";
 *
 * await new Groups().create("orders", "billing");
 * for await (const record of new Worker("orders", "billing")) {
 *   console.log(record.partitionKey, record.data.toString());
 * }
 * for await (const record of read("orders", { last: 100 })) {
 *   console.log(record.data.toString()); // without a consumer group
 * }
 * ```
 *
 * @packageDocumentation
 */

export type { AccessKey } from "./access-key.js";
export type { AdminOptions, CallOptions } from "./calls.js";
export { Cluster, type ClusterOptions } from "./cluster.js";
export {
  AlreadyExistsError,
  AuthenticationError,
  type ErrorDetails,
  GroupNotFoundError,
  InUseError,
  InvalidRequestError,
  PermissionDeniedError,
  QueueNotFoundError,
  type Reason,
  StreamNotFoundError,
  TakenOverError,
  ThalwegError,
  TriggerNotFoundError,
  UnavailableError,
} from "./errors.js";
export {
  type CreateGroupOptions,
  type Group,
  type GroupDescription,
  Groups,
  type Member,
  type ShardProgress,
  type Start,
} from "./groups.js";
export type { HeaderValue, NewHeaders } from "./producer/attributes.js";
export type { Written } from "./producer/outbox.js";
export { type CloseOptions, Producer, type ProducerOptions } from "./producer/producer.js";
export type { NewRecord } from "./producer/record.js";
export { type CreateQueueOptions, type DeadLetter, type Queue, type QueueDescription, Queues } from "./queues.js";
export { read, type Reader, type ReadOptions } from "./reader/reader.js";
export type { Header, ReadRecord } from "./record.js";
export type { Stats } from "./stats.js";
export { type CreateStreamOptions, type Stream, Streams } from "./streams.js";
export { type CreateTriggerOptions, type Trigger, type TriggerDescription, Triggers } from "./triggers.js";
export type { ShardEvent } from "./worker/event.js";
export type { Order } from "./worker/order.js";
export type { RetryOptions, StreamRecord } from "./worker/record.js";
export { type RunBatchesOptions, type RunOptions, Worker, type WorkerOptions } from "./worker/worker.js";
