/** What a program may ask of the worker of a queue. */

import { InvalidRequestError } from "../errors.js";

/** With a shorter visibility, a worker would do little else than extend it. */
export const VISIBILITY_MIN_MS = 1_000;
/** For so long the cluster hides a record at most. */
export const HIDDEN_MAX_MS = 12 * 60 * 60 * 1_000;
export const RECEIVES_MAX = 1_000;

/** Refuses each of these options that has a value. */
export function refuseForQueue(options: Readonly<Record<string, unknown>>): void {
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined) continue;
    throw new InvalidRequestError(
      `\`${name}\` cannot be used with \`queue: true\`, because a queue delivers any record to any worker: remove it`,
    );
  }
}

/** Refuses a value that is given and outside of the range. */
export function within(least: number, most: number, name: string, value: number | undefined): number | undefined {
  if (value !== undefined && !(Number.isInteger(value) && value >= least && value <= most)) {
    throw new InvalidRequestError(`\`${name}\` must be a whole number from ${least} to ${most}, but is ${value}`);
  }
  return value;
}

/** A setting as a field of 64 bits. */
export function toBigInt(value: number | undefined): bigint | undefined {
  return value === undefined ? undefined : BigInt(value);
}
