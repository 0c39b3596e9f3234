/**
 * The records of a queue that a worker has, from their receive until the cluster knows their outcome. No network.
 *
 * ```text
 * arrive ─► waiting ─take─► in a handler ─outcome─► settling ─takeSettling─► in a call ─forget
 * ```
 *
 * Holds: a receipt is acknowledged only when all of its records are handled. It is extended until its outcome is sent,
 * and never at the same time as it is rejected: the later call would decide when the record comes again.
 * A record that has to run alone is handed out when no other receipt is left, and there is no room until it is forgotten.
 */

import type { ReceivedRecord } from "../proto/thalweg/v1/groups.js";
import { bytesOf } from "../record.js";
import { type Rejection, StreamRecord } from "../worker/record.js";

/** Most records of a Receive, and most receipts of other calls. */
export const CALL_RECORDS_MAX = 500;
/**
 * A batch fails because of any of its records, so a record goes to the handler by itself after this many deliveries.
 * One failure is usual when a service restarts. The cluster itself sends the last attempt singly.
 */
const BATCHED_RECEIVES_MAX = 2;

const UNHANDLED: Rejection = { reason: "", unhandled: true };
const ABANDONED: Rejection = { reason: "the worker stopped before the record was acknowledged", delayMs: 0 };

/** One delivery of a record, or of the records that are packed in it. */
export interface Receipt {
  readonly text: string;
  readonly bytes: number;
  /** Records without an outcome. */
  open: number;
  rejection: Rejection | undefined;
  isBegun: boolean;
  /** When its time limit passes. */
  deadline: number;
  isExtendable: boolean;
  isInExtension: boolean;
}

/** A record for a handler. */
export interface Queued {
  readonly record: StreamRecord;
  readonly receipt: Receipt;
}

export class Held {
  readonly #bytesMax: number;
  readonly #onOutcome: () => void;
  readonly #receipts = new Set<Receipt>();
  readonly #settling = new Set<Receipt>();
  #waiting: Queued[] = [];
  bytes = 0;
  #alone: Receipt | undefined;

  /** Asks for no records while it has `bytesMax`. Calls `onOutcome` when there is one to send. */
  constructor(bytesMax: number, onOutcome: () => void) {
    this.#bytesMax = bytesMax;
    this.#onOutcome = onOutcome;
  }

  /** The number of receipts. */
  get size(): number {
    return this.#receipts.size;
  }

  get hasWaiting(): boolean {
    return this.#waiting.length > 0;
  }

  /** How many records to receive if idle handlers want so many. */
  room(wanted: number): number {
    const isBehind = this.hasWaiting || this.bytes >= this.#bytesMax || this.#settling.size >= CALL_RECORDS_MAX;
    return isBehind || this.#alone !== undefined ? 0 : Math.min(wanted, CALL_RECORDS_MAX);
  }

  arrive({ receipt: text, records, shard, receiveCount, alone }: ReceivedRecord): void {
    const receipt: Receipt = {
      text,
      bytes: records.reduce((sum, record) => sum + bytesOf(record), 0),
      open: records.length,
      rejection: undefined,
      isBegun: false,
      deadline: Infinity,
      isExtendable: true,
      isInExtension: false,
    };
    this.#receipts.add(receipt);
    if (alone) this.#alone = receipt;
    this.bytes += receipt.bytes;
    for (const message of records) {
      let isDone = false;
      const finish = (rejection?: Rejection): void => {
        if (!isDone) this.#finish(receipt, rejection);
        isDone = true;
      };
      const record = new StreamRecord(message, 0, { shard, token: 0n }, finish, { receiveCount, reject: finish });
      this.#waiting.push({ record, receipt });
    }
    if (records.length === 0) this.#settle(receipt);
  }

  /** The next records for a handler. */
  take(most: number, deadline = Infinity): Queued[] {
    if (this.#alone !== undefined && this.size > 1) return [];
    const single = this.#waiting.slice(0, most).findIndex(({ record }) => record.receiveCount > BATCHED_RECEIVES_MAX);
    const taken = this.#waiting.splice(0, single < 0 ? most : Math.max(single, 1));
    for (const { receipt } of taken) {
      receipt.isBegun = true;
      receipt.deadline = deadline;
    }
    return taken;
  }

  /** Rejects the receipts of which no handler has got a record. */
  giveBackWaiting(): void {
    for (const { receipt } of this.#waiting) if (!receipt.isBegun) this.#finish(receipt, UNHANDLED);
    this.#waiting = this.#waiting.filter(({ receipt }) => receipt.isBegun);
  }

  /** Rejects all receipts without an outcome. Returns how many of them were begun. */
  giveBackAll(): number {
    this.giveBackWaiting();
    this.#waiting = [];
    return this.rejectDue(Infinity, ABANDONED);
  }

  /** Rejects the receipts that have no outcome at their deadline. Returns their number. */
  rejectDue(now: number, rejection: Rejection): number {
    const due = [...this.#receipts].filter(({ open, deadline }) => open > 0 && deadline <= now);
    for (const receipt of due) {
      receipt.rejection ??= rejection;
      this.#settle(receipt);
    }
    return due.length;
  }

  /** Receipts with the same outcome, for one call. `forget` or `settleAgain` follows for each. */
  takeSettling(): Receipt[] {
    const taken: Receipt[] = [];
    for (const receipt of this.#settling) {
      if (taken.length === CALL_RECORDS_MAX) break;
      if (receipt.rejection !== undefined && receipt.isInExtension) continue;
      if (taken.length > 0 && !areAlike(receipt.rejection, taken[0]!.rejection)) continue;
      this.#settling.delete(receipt);
      receipt.isExtendable = false;
      taken.push(receipt);
    }
    return taken;
  }

  /** Notes that the cluster perhaps does not know the outcome. */
  settleAgain(receipt: Receipt): void {
    this.#settling.add(receipt);
  }

  /** Notes that no further call is of use. */
  forget(receipt: Receipt): void {
    this.#receipts.delete(receipt);
    if (receipt === this.#alone) this.#alone = undefined;
    this.bytes -= receipt.bytes;
  }

  /** The receipts that have to stay hidden. */
  extendable(): Receipt[] {
    return [...this.#receipts].filter((receipt) => receipt.isExtendable);
  }

  #finish(receipt: Receipt, rejection: Rejection | undefined): void {
    if (receipt.open === 0) return;
    // Of packed records, one that is to come again outweighs one that is given up.
    if (rejection !== undefined && (receipt.rejection === undefined || receipt.rejection.giveUp)) {
      receipt.rejection = rejection;
    }
    receipt.open -= 1;
    if (receipt.open === 0) this.#settle(receipt);
  }

  #settle(receipt: Receipt): void {
    receipt.open = 0;
    this.#settling.add(receipt);
    this.#onOutcome();
  }
}

function areAlike(one: Rejection | undefined, other: Rejection | undefined): boolean {
  return (["reason", "delayMs", "giveUp", "unhandled"] as const).every((name) => one?.[name] === other?.[name]);
}
