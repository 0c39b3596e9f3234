/** Collects the statistics of a producer, worker or reader, and logs the problems that nodes report. */

import { performance } from "node:perf_hooks";

import type { Connection } from "./connection.js";
import { planned, type ThalwegError } from "./errors.js";
import type { Heartbeat } from "./proto/thalweg/v1/groups.js";
import type { Stats } from "./stats.js";

/** For this long, a problem explains timeouts. It outlasts the move to another node, which has to notice it again. */
const EXPLAINS_MS = 15_000;
/** A new call needs seconds to notice a problem again, so the last one is shown for this long, or until records move. */
const CARRIES_MS = 10_000;

export class Monitor {
  records = 0;
  failures = 0;
  readonly #subject: string;
  readonly #log: (message: string) => void;
  #connection: Connection | undefined;
  #failure: string | undefined;
  #fatal: string | undefined;
  #reported: string | undefined;
  #retries = 0;
  #lagMs = 0;
  #unackedBytes = 0;
  #explanation = "";
  #explainsUntil = 0;
  #carried = { problem: "", records: 0, until: 0 };

  /** `subject` names the client in the log. */
  constructor(subject: string, log: (message: string) => void) {
    this.#subject = subject;
    this.#log = log;
  }

  /** Notes a response, which may be a heartbeat. */
  answered(connection: Connection, heartbeat?: Heartbeat): void {
    this.#connection = connection;
    this.#failure = undefined;
    if (heartbeat === undefined) return;
    connection.hasHeartbeats = true;
    this.#lagMs = Number(heartbeat.lagMs);
    this.#unackedBytes = Number(heartbeat.unackedBytes);
    this.report(heartbeat.problem || undefined);
  }

  /** Notes the node's problem, and logs each change. */
  report(problem: string | undefined): void {
    if (problem !== this.#reported) {
      this.#log(`the ${this.#subject} is ${problem === undefined ? "no longer waiting" : `waiting: ${problem}`}`);
    }
    this.#reported = problem;
    if (problem === undefined) return;
    this.#explanation = `; the node reported: ${problem}`;
    this.#explainsUntil = performance.now() + EXPLAINS_MS;
  }

  /** Notes that a call has ended, and the error if it has failed. */
  ended(error?: ThalwegError): void {
    this.#connection = undefined;
    if (this.#reported !== undefined) {
      this.#carried = { problem: this.#reported, records: this.records, until: performance.now() + CARRIES_MS };
    }
    this.#reported = undefined;
    this.#unackedBytes = 0;
    if (error === undefined || planned.has(error)) return;
    this.#failure = error.message;
    this.#retries += 1;
  }

  /** Notes why a worker has stopped although it was not asked to. The first cause stays. */
  died(cause: string): void {
    this.#fatal ??= `the worker has stopped: ${cause}`;
  }

  /** What to append to the message of a timeout. */
  get explanation(): string {
    return performance.now() < this.#explainsUntil ? this.#explanation : "";
  }

  /** What to append to the message of a `close` that has timed out. */
  get cause(): string {
    return (this.#failure === undefined ? "" : `: ${this.#failure}`) + this.explanation;
  }

  /** The node counts the buffered bytes of a group's worker. */
  stats(bufferedBytes = 0): Stats {
    const { problem, records, until } = this.#carried;
    const isCarried = this.#connection !== undefined && this.records === records && performance.now() < until;
    return {
      node: this.#connection?.peer,
      problem: this.#fatal ?? this.#failure ?? this.#reported ?? (isCarried ? problem : undefined),
      retries: this.#retries,
      records: this.records,
      failures: this.failures,
      bufferedBytes: bufferedBytes + this.#unackedBytes,
      lagMs: this.#lagMs,
    };
  }
}
