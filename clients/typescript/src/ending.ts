/**
 * What the library does when the program ends without closing its workers and producers.
 *
 * A signal ends a program at once, unless the program listens for it. The listener here replaces this, so it ends the
 * program itself, by the same signal, when the workers have left their groups. If the program has a listener too, the
 * workers stop, and the program decides about its end. The same holds for a worker with `exitOnSignal: false`.
 */

import { setTimeout as sleep } from "node:timers/promises";

/** Those that end a program: Ctrl-C, a process manager, a terminal that is closed, and `nodemon` after a change. */
const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP", "SIGUSR2"] as const;
/** Programs listen for these to do something else, such as to read their settings again. */
const OTHER_PURPOSES: ReadonlySet<string> = new Set(["SIGHUP", "SIGUSR2"]);
/** How long producers get after the workers have left. A container is killed ten seconds after SIGTERM. */
const FLUSH_MAX_MS = 8_000;
/** How long a program lives on after the signal that ends it, if it does not end. */
const SURVIVAL_MS = 1_000;

export interface RunningWorker {
  exitOnSignal: boolean;
  stop: () => void;
  /** Resolves when the worker has left its group. */
  leave: () => Promise<void>;
}

export interface BusyProducer {
  flush: () => Promise<void>;
  /** Says in the log how many records are lost. */
  reportLoss: () => void;
}

const workers = new Set<RunningWorker>();
/** The workers that a signal has stopped without ending the program. A second signal ends it. */
const signalled = new WeakSet<RunningWorker>();
/** Those with records that have no result. */
const producers = new Set<BusyProducer>();
/** Marks the listener: a program may have installed the package twice. */
const IS_OURS = Symbol.for("thalweg");
let isListening = false;
let ending: Promise<void> | undefined;

/** Stops the worker when a signal ends the program. The returned function ends this. */
export function watchWorker(worker: RunningWorker): () => void {
  // A listener that is called once is gone when those after it are called. This one comes first, and sees it.
  if (!isListening) for (const signal of SIGNALS) process.prependListener(signal, onSignal);
  // It stays when all workers have left: a signal that was sent just before would have no effect.
  isListening = true;
  workers.add(worker);
  return () => void workers.delete(worker);
}

/** Resolves at once, except while a signal ends the program: what follows a worker that was stopped must not run then. */
export async function unlessEnding(): Promise<void> {
  await ending;
}

let isExitWatched = false;

/** Notes that a producer has records without a result. */
export function watchProducer(producer: BusyProducer): void {
  if (!isExitWatched) process.on("exit", reportLosses);
  isExitWatched = true;
  producers.add(producer);
}

/** Notes that all records of a producer have their results. */
export function forgetProducer(producer: BusyProducer): void {
  producers.delete(producer);
}

function reportLosses(): void {
  for (const producer of producers) producer.reportLoss();
}

function onSignal(signal: NodeJS.Signals): void {
  const others = process.listeners(signal).filter((listener) => !(IS_OURS in listener));
  if (others.length > listenersOfSignalExit()) {
    if (OTHER_PURPOSES.has(signal)) return;
    for (const worker of workers) worker.stop();
    // Some listeners, such as that of `ts-node-dev`, only end the program if there is no other. They are called next.
    process.removeListener(signal, onSignal);
    setImmediate(() => process.prependListener(signal, onSignal));
  } else if (ending !== undefined || [...workers].some((worker) => signalled.has(worker))) {
    endBy(signal);
  } else if (!OTHER_PURPOSES.has(signal) && [...workers].some((worker) => !worker.exitOnSignal)) {
    for (const worker of workers) {
      signalled.add(worker);
      worker.stop();
    }
  } else {
    ending = endInOrder(signal);
  }
}

Object.defineProperty(onSignal, IS_OURS, { value: true });

async function endInOrder(signal: NodeJS.Signals): Promise<void> {
  await Promise.allSettled([...workers].map((worker) => worker.leave()));
  await Promise.race([Promise.allSettled([...producers].map((producer) => producer.flush())), sleep(FLUSH_MAX_MS)]);
  endBy(signal);
  await sleep(SURVIVAL_MS);
  ending = undefined;
}

function endBy(signal: NodeJS.Signals): void {
  reportLosses();
  for (const name of SIGNALS) process.removeListener(name, onSignal);
  isListening = false;
  process.kill(process.pid, signal);
}

/**
 * The package `signal-exit`, which many others use, has listeners that leave the end of the program to others: they only
 * end it if there are no more.
 */
function listenersOfSignalExit(): number {
  const emitters = [
    (globalThis as Record<symbol, unknown>)[Symbol.for("signal-exit emitter")],
    (process as unknown as Record<string, unknown>).__signal_exit_emitter__,
  ] as ({ count?: number } | undefined)[];
  return emitters.reduce((sum, emitter) => sum + (emitter?.count ?? 0), 0);
}
