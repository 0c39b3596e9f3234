/** A record as a worker gets it. */

import { inspect } from "node:util";

import { InvalidRequestError } from "../errors.js";
import { checkOptions } from "../options.js";
import type { WorkRecord } from "../proto/thalweg/v1/groups.js";
import { HIDDEN_MAX_MS, within } from "../queue/options.js";
import { ReadRecord } from "../record.js";

/** The cluster keeps 200 bytes. */
const REASON_CHARACTERS_MAX = 200;

/** Options of `StreamRecord.retry`. */
export interface RetryOptions {
  /** When the record comes again; at most 12 hours. Default: 1,000, twice as long after each receive, up to 60,000. */
  afterMs?: number | undefined;
}

/**
 * Why a record of a queue is not done, and what follows.
 * @internal
 */
export interface Rejection {
  readonly reason: string;
  readonly delayMs?: number | undefined;
  readonly giveUp?: boolean;
  readonly unhandled?: boolean;
}

/** A record of the stream. */
export class StreamRecord extends ReadRecord {
  /**
   * Never falls for a partition key. A store that refuses lower tokens than it has seen is safe from a worker that has
   * lost its shard without noticing. Records of a queue have 0.
   */
  readonly token: bigint;
  /** How often a queue has handed the record out: 1 the first time. A consumer group does not count, and has 0. */
  readonly receiveCount: number;
  readonly #onAck: () => void;
  #cancellation: AbortController | undefined;
  readonly #onReject: ((rejection: Rejection) => void) | undefined;

  /** @internal */
  constructor(
    message: WorkRecord,
    millisBehindLatest: number,
    { shard, token }: { shard: number; token: bigint },
    onAck: () => void,
    queue?: { receiveCount: number; reject: (rejection: Rejection) => void },
  ) {
    super(message, millisBehindLatest, shard);
    this.token = token;
    this.receiveCount = queue?.receiveCount ?? 0;
    this.#onAck = onAck;
    this.#onReject = queue?.reject;
  }

  /** Aborted when the handler of a queue has passed its time limit. Pass it on to `fetch` and the like. */
  get signal(): AbortSignal {
    return (this.#cancellation ??= new AbortController()).signal;
  }

  /** @internal */
  abort(reason: Error): void {
    (this.#cancellation ??= new AbortController()).abort(reason);
  }

  /**
   * Notes that the record is handled, so that it is not delivered again. May be called in any order, and more than
   * once. The position of the consumer group moves when all earlier records of the shard are acknowledged too.
   */
  ack(): void {
    this.#onAck();
  }

  /**
   * Gives a record of a queue back, so that it comes again. If this was its last receive, it becomes a dead letter with
   * `reason`: a text or an error. The first outcome of a record counts.
   */
  retry(reason: unknown = "", options: RetryOptions = {}): void {
    if (typeof reason === "object" && reason !== null && "afterMs" in reason && !(reason instanceof Error)) {
      throw new InvalidRequestError('`retry` takes the reason first: write `retry("why", { afterMs })`');
    }
    checkOptions("retry", options);
    const afterMs = options.afterMs === undefined ? undefined : Math.ceil(options.afterMs);
    this.#reject("retry", { reason: reasonOf(reason), delayMs: within(0, HIDDEN_MAX_MS, "afterMs", afterMs) });
  }

  /** Gives a record of a queue back for this time, at most 12 hours, without an attempt. The receive does not count. */
  postpone(ms: number): void {
    const delayMs = within(0, HIDDEN_MAX_MS, "ms", Math.ceil(ms));
    this.#reject("postpone", { reason: "", delayMs, unhandled: true });
  }

  /** Makes a record of a queue a dead letter at once. `reason` is a text or an error. */
  giveUp(reason: unknown = ""): void {
    this.#reject("giveUp", { reason: reasonOf(reason), giveUp: true });
  }

  #reject(method: string, rejection: Rejection): void {
    if (this.#onReject === undefined) {
      throw new InvalidRequestError(
        `\`${method}\` needs a worker with \`queue: true\`, because a consumer group processes records in order`,
      );
    }
    this.#onReject(rejection);
  }
}

/** A program may throw anything, also what has no text. */
function reasonOf(cause: unknown): string {
  const text =
    typeof cause === "string" || cause instanceof Error ? String(cause) : inspect(cause, { breakLength: Infinity });
  // The cut may divide a character, and the cluster refuses what is not UTF-8.
  return Buffer.from(text.slice(0, REASON_CHARACTERS_MAX)).toString();
}
