/** What a handler returns may stand for work that is not done yet. Its records must not be acknowledged before. */

import { InvalidRequestError } from "../errors.js";

type Methods = Readonly<Record<string | symbol, unknown>>;

const misuses = new WeakSet<InvalidRequestError>();

/**
 * Waits for all promises in a list, such as that of `records.map(save)`, and refuses results whose work would never
 * begin. `result` is what the handler has returned, after `await`.
 */
export async function finishResult(result: unknown): Promise<void> {
  if (Array.isArray(result)) {
    const ended = await Promise.allSettled((result as unknown[]).flat(Infinity));
    for (const one of ended) if (one.status === "rejected") throw one.reason;
    return;
  }
  const remedy = remedyFor(result);
  if (remedy !== undefined) throw misuse(`the handler returned ${remedy}`);
}

/** An error for which `isMisuse` holds. */
export function misuse(message: string): InvalidRequestError {
  const error = new InvalidRequestError(message);
  misuses.add(error);
  return error;
}

/** Whether the handler is of a kind that fails for each record. That stops the worker of a queue too. */
export function isMisuse(error: unknown): boolean {
  return error instanceof InvalidRequestError && misuses.has(error);
}

function remedyFor(result: unknown): string | undefined {
  if (typeof result === "function") return "a function that is never called: call it, and return its promise";
  if (typeof result !== "object" || result === null) return undefined;
  const methods = result as Methods;
  const has = (...names: (string | symbol)[]): boolean => names.every((name) => typeof methods[name] === "function");
  if (has("next", "return", "throw")) return "a generator that is never run: use a function without `*`";
  if (has("subscribe", "pipe")) return "an observable that has no subscriber: return `lastValueFrom(observable)`";
  return undefined;
}
