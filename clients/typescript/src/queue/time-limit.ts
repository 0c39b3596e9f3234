/**
 * Ends the wait for a handler that has passed its time limit.
 *
 * Holds: a job is rejected before its signal is aborted, so a handler cannot acknowledge it on its way out.
 */

import { performance } from "node:perf_hooks";

import type { StreamRecord } from "../worker/record.js";
import { misuse } from "../worker/result.js";
import { BatchLimit } from "./batch-limit.js";

/** Most handlers that run on after their time limit, beyond the number that the worker runs at a time. */
const OVERDUE_MAX = 100;

export function overdueReason(limitMs: number): string {
  return `the job has passed its time limit of ${limitMs / 1000} s`;
}

export class TimeLimit {
  readonly batchLimit = new BatchLimit();
  readonly #overdueMax: number;
  #overdue = 0;

  constructor(concurrency: number) {
    this.#overdueMax = concurrency + OVERDUE_MAX;
  }

  /** Ends as `handle` does, or with an error after `limitMs`. */
  call(handle: () => Promise<void>, records: readonly StreamRecord[], limitMs: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const began = performance.now();
      const timer = setTimeout(() => reject(this.#leaveBehind(ended, records, limitMs)), limitMs);
      const ended: Promise<void> = handle()
        .then(() => this.batchLimit.succeeded(records.length, performance.now() - began, limitMs, performance.now()))
        .then(resolve, reject)
        .finally(() => clearTimeout(timer));
    });
  }

  #leaveBehind(ended: Promise<void>, records: readonly StreamRecord[], limitMs: number): Error {
    this.batchLimit.timedOut(records.length, performance.now());
    const error = new Error(overdueReason(limitMs));
    for (const record of records) record.retry(error.message);
    for (const record of records) record.abort(error);
    this.#overdue += 1;
    void ended.then(() => (this.#overdue -= 1));
    if (this.#overdue <= this.#overdueMax) return error;
    return misuse(
      `${this.#overdue} handlers are still running after their time limit: pass \`record.signal\` to their calls, ` +
        "and restart the worker",
    );
  }
}
