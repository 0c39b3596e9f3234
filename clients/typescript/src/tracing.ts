/**
 * Carries OpenTelemetry's trace from a producer to a handler, as W3C's `traceparent`.
 *
 * All copies of OpenTelemetry's API in a program share what is registered through a global. This module reads that
 * global, so it imports nothing, and works in bundles too.
 */

import type { ReadRecord } from "./record.js";

const API = Symbol.for("opentelemetry.js.api.1");
const TRACEPARENT = "traceparent";

type Carrier = Record<string, string>;

const SETTER = { set: (carrier: Carrier, key: string, value: string): void => void (carrier[key] = value) };
const GETTER = { get: (carrier: Carrier, key: string): string | undefined => carrier[key], keys: Object.keys };

/** The program's `ContextManager` and `TextMapPropagator`. */
interface Registered {
  readonly context?: { active(): unknown; with(context: unknown, call: () => unknown): unknown };
  readonly propagation?: {
    inject(context: unknown, carrier: Carrier, setter: typeof SETTER): void;
    extract(context: unknown, carrier: Carrier, getter: typeof GETTER): unknown;
  };
}

function registered(): Registered | undefined {
  return (globalThis as { [API]?: Registered })[API];
}

/** That of the active span; empty if there is none. */
export function activeTraceparent(): string {
  const api = registered();
  if (api?.context === undefined || api.propagation === undefined) return "";
  const carrier: Carrier = {};
  api.propagation.inject(api.context.active(), carrier, SETTER);
  return carrier[TRACEPARENT] ?? "";
}

/** Calls a handler in the trace of its record. */
export function handleInTrace<Given extends ReadRecord>(handle: (record: Given) => unknown, record: Given): unknown {
  const traceparent = record.header(TRACEPARENT);
  const api = traceparent === undefined ? undefined : registered();
  if (api?.context === undefined || api.propagation === undefined) return handle(record);
  // The propagator ignores a value that is malformed.
  const context = api.propagation.extract(api.context.active(), { [TRACEPARENT]: String(traceparent) }, GETTER);
  return api.context.with(context, () => handle(record));
}
