/** Recognises handlers that return while their work continues in a callback. Their records must not be acknowledged. */

import { ChildProcess } from "node:child_process";
import { ClientRequest } from "node:http";

import { misuse } from "./result.js";

/** The number of parameters alone proves nothing, because `length` also counts the optional ones of TypeScript. */
const CALLBACK_PARAMETER = /^[^(]*\([^()]*,\s*(ack|callback|cb|done|next)\s*,?\s*\)/;

/** Wraps a handler, so that it throws if it returns no promise although its work is evidently unfinished. */
export function refusingCallbacks<T>(handle: (input: T) => unknown): (input: T) => unknown {
  const callback = handle.length > 1 ? CALLBACK_PARAMETER.exec(handle.toString())?.[1] : undefined;
  return (input) => {
    const result = handle(input);
    if (hasMethod(result, "then") || Array.isArray(result)) return result;
    const sign = callback === undefined ? unfinishedWork(result) : `expects the callback \`${callback}\``;
    if (sign === undefined) return result;
    throw misuse(
      `the handler ${sign}, but the worker can only wait for a promise: make the handler \`async\` and await its ` +
        "work, or set `autoAck: false` and call `record.ack()`",
    );
  };
}

function unfinishedWork(result: unknown): string | undefined {
  if (result instanceof ChildProcess) return "returned a child process";
  if (result instanceof ClientRequest) return "returned an HTTP request";
  return hasMethod(result, "hasRef") ? "returned a timer" : undefined;
}

function hasMethod(value: unknown, name: string): boolean {
  return typeof (value as Record<string, unknown> | null | undefined)?.[name] === "function";
}
