/** Creating, describing, purging and deleting queues, and their dead letters. */

import { type AdminOptions, type CallOptions, Calls } from "./calls.js";
import { checkKept, InvalidRequestError, UnavailableError } from "./errors.js";
import { type Start, toStart } from "./groups.js";
import { checkNames, checkOptions } from "./options.js";
import {
  type Queue as QueueMessage,
  QueueCounts,
  QueueServiceService as service,
  ReceiptFailure,
  type ReceiptsResponse,
  type RestoreRequest,
} from "./proto/thalweg/v1/groups.js";
import { toBigInt } from "./queue/options.js";
import type { Method } from "./unary-call.js";

const PEEKED_MAX = 100;

/** Settings of a new queue. */
export interface CreateQueueOptions extends CallOptions {
  /** Default: the oldest record. */
  start?: Start | undefined;
  /** After this time, the records of a worker that has died come again. Default: 30,000. */
  visibilityMs?: number | undefined;
  /** After so many receives, a record becomes a dead letter; with 0, never. Default: 6. */
  maxReceives?: number | undefined;
  /** From the arrival of a record until a worker may get it. Default: 0. */
  delayMs?: number | undefined;
  /** After this time, workers fail a job. Default: 0, for no limit. */
  timeLimitMs?: number | undefined;
}

/** A queue, with the settings of `CreateQueueOptions`. */
export interface Queue {
  name: string;
  stream: string;
  visibilityMs: number;
  maxReceives: number;
  delayMs: number;
  timeLimitMs: number;
  paused: boolean;
  created: Date;
}

/** A queue, and how many of its records are in each state. */
export interface QueueDescription {
  queue: Queue;
  /** A worker could get them now. If `hasMoreVisible` is set, there are more than were counted. */
  visible: number;
  hasMoreVisible: boolean;
  /** They are being handled, or wait for a retry. */
  inFlight: number;
  delayed: number;
  deadLetters: number;
  /** These shards have not answered, and are missing in the counts. */
  unknownShards: number[];
}

/** A record that a queue has given up. */
export interface DeadLetter {
  sequenceNumber: string;
  arrived: Date;
  receiveCount: number;
  reason: string;
}

/** The queues of a cluster. */
export class Queues {
  readonly #calls: Calls;

  constructor(options: AdminOptions = {}) {
    checkOptions("new Queues", options);
    this.#calls = new Calls(options);
  }

  /** Creates a queue. If it exists with the same settings and start, nothing changes. */
  async create(stream: string, queue: string, options: CreateQueueOptions = {}): Promise<Queue> {
    checkNames({ stream, queue });
    checkOptions("create of a queue", options);
    const { start = "trim-horizon", visibilityMs, maxReceives, delayMs, timeLimitMs } = options;
    const settings = { visibilityMs: toBigInt(visibilityMs), maxReceives };
    const timing = { delayMs: toBigInt(delayMs), timeLimitMs: toBigInt(timeLimitMs) };
    const request = { queue, streamName: stream, settings, timing, start: toStart(start), tags: {}, ifMissing: false };
    const made = toQueue((await this.#calls.call(service.createQueue, request, options)).queue!);
    checkKept(`queue \`${queue}\``, {
      delayMs: !delayMs || made.delayMs > 0,
      timeLimitMs: !timeLimitMs || made.timeLimitMs > 0,
    });
    return made;
  }

  /** Returns the settings of a queue, and counts its records. */
  async describe(queue: string, options: CallOptions = {}): Promise<QueueDescription> {
    checkNames({ queue });
    checkOptions("the call", options);
    const described = await this.#calls.call(service.describeQueue, { queue, withoutCounts: false }, options);
    const counts = described.counts ?? QueueCounts.create();
    return {
      queue: toQueue(described.queue!),
      visible: Number(counts.visible),
      hasMoreVisible: counts.hasMoreVisible,
      inFlight: Number(counts.inFlight),
      delayed: Number(counts.delayed),
      deadLetters: Number(counts.visibleDeadLetters + counts.inFlightDeadLetters),
      unknownShards: described.unknownShards,
    };
  }

  /** Lets a queue forget all its records and dead letters. The stream keeps them, and workers go on. */
  async purge(queue: string, options: CallOptions = {}): Promise<void> {
    checkNames({ queue });
    checkOptions("the call", options);
    // A second attempt would pass over the records since the first.
    await this.#calls.call(service.seekQueue, { queue, start: toStart("latest") }, options, { isIdempotent: false });
  }

  /** Deletes a queue. A worker that starts later creates it anew, and runs all jobs again: see `purge`. */
  async delete(queue: string, options: CallOptions = {}): Promise<void> {
    checkNames({ queue });
    checkOptions("the call", options);
    await this.#calls.call(service.deleteQueue, { queue }, options, {
      wasDone: { after: "JOB_NOT_FOUND", response: {} },
    });
  }

  /** Returns up to 100 dead letters, and changes nothing. */
  async deadLetters(queue: string, options: CallOptions = {}): Promise<DeadLetter[]> {
    checkNames({ queue });
    checkOptions("the call", options);
    const { letters } = await this.#calls.call(service.peekDeadLetters, { queue, limit: PEEKED_MAX }, options);
    return letters.map(({ arrivedMs, ...letter }) => ({ ...letter, arrived: new Date(Number(arrivedMs)) }));
  }

  /** Makes a dead letter a job again, as if it had never been received. */
  async restoreDeadLetter(queue: string, sequenceNumber: string, options: CallOptions = {}): Promise<void> {
    checkNames({ queue, sequenceNumber });
    checkOptions("the call", options);
    await this.#change(service.restore, { queue, receipts: [sequenceNumber] }, options);
  }

  /** Removes a dead letter from its queue. */
  async dropDeadLetter(queue: string, sequenceNumber: string, options: CallOptions = {}): Promise<void> {
    checkNames({ queue, sequenceNumber });
    checkOptions("the call", options);
    await this.#change(service.ack, { queue, receipts: [sequenceNumber], deadLetters: true }, options);
  }

  async #change<Request extends RestoreRequest>(
    method: Method<Request, ReceiptsResponse>,
    request: Request,
    options: CallOptions,
  ): Promise<void> {
    // A second attempt would not find the dead letter.
    const [failed] = (await this.#calls.call(method, request, options, { isIdempotent: false })).failed;
    if (failed === undefined) return;
    const message = `dead letter ${request.receipts[0]!} of queue \`${request.queue}\`: ${failed.message}`;
    throw failed.failure === ReceiptFailure.RECEIPT_FAILURE_UNKNOWN
      ? new UnavailableError(message, { reason: "OUTCOME_UNKNOWN", perhapsApplied: true })
      : new InvalidRequestError(`${message}; check that \`deadLetters\` lists it, and that all nodes are upgraded`);
  }
}

function toQueue({ name, streamName, settings, timing, paused, createdMs }: QueueMessage): Queue {
  return {
    name,
    stream: streamName,
    visibilityMs: Number(settings?.visibilityMs ?? 0),
    maxReceives: settings?.maxReceives ?? 0,
    delayMs: Number(timing?.delayMs ?? 0),
    timeLimitMs: Number(timing?.timeLimitMs ?? 0),
    paused,
    created: new Date(Number(createdMs)),
  };
}
