/**
 * Checks the arguments of JavaScript programs, which no compiler has seen. An option that is misspelt or of another kind
 * would silently have its default: the cluster that the environment names, for example.
 */

import type { AdminOptions, CallOptions } from "./calls.js";
import type { ClusterOptions } from "./cluster.js";
import { InvalidRequestError } from "./errors.js";
import type { CreateGroupOptions } from "./groups.js";
import type { CloseOptions, ProducerOptions } from "./producer/producer.js";
import type { CreateQueueOptions } from "./queues.js";
import type { ReadOptions } from "./reader/reader.js";
import type { CreateStreamOptions } from "./streams.js";
import type { CreateTriggerOptions } from "./triggers.js";
import type { RetryOptions } from "./worker/record.js";
import type { RunBatchesOptions, RunOptions, WorkerOptions } from "./worker/worker.js";

/** What a value must be: in words, and as a test. */
type Kind = readonly [string, (value: unknown) => boolean];
type Kinds<Options> = { readonly [Name in keyof Options]-?: Kind };

const isText = (value: unknown): value is string => typeof value === "string";
const has = (value: unknown, name: string, type: string): boolean =>
  typeof value === "object" && value !== null && typeof (value as Record<string, unknown>)[name] === type;

const NUMBER: Kind = ["a number", (value) => typeof value === "number" && !Number.isNaN(value)];
const COUNT: Kind = [
  "a whole number below 2^32",
  // Text, as from an environment variable, has the same meaning.
  (value) => /^\d{1,10}$/.test(String(value)) && Number(value) < 2 ** 32,
];
const BOOLEAN: Kind = ["`true` or `false`", (value) => typeof value === "boolean"];
const TEXT: Kind = ["a string", isText];
const TEXTS: Kind = ["an array of strings", (value) => Array.isArray(value) && value.every(isText)];
const HEADERS: Kind = [
  "an object with string values",
  (value) =>
    Object.prototype.toString.call(value) === "[object Object]" && Object.values(value as object).every(isText),
];
const MILLIS: Kind = ["a non-negative integer", (value) => Number.isSafeInteger(value) && Number(value) >= 0];
const FUNCTION: Kind = ["a function", (value) => typeof value === "function"];
const SIGNAL: Kind = ["an `AbortSignal`", (value) => has(value, "addEventListener", "function")];
// The class may be another one, if a program has installed the package twice.
const CLUSTER: Kind = ["a `Cluster`", (value) => has(value, "shuffledAddresses", "function")];
const ENDPOINTS: Kind = [
  "a string or an array of strings",
  (value) => isText(value) || (Array.isArray(value) && value.every(isText)),
];
const CREDENTIALS: Kind = [
  "a path, or an access key with `id` and `secret`",
  (value) => isText(value) || (has(value, "id", "string") && has(value, "secret", "string")),
];
const TIME: Kind = [
  "a valid `Date`",
  (value) => Object.prototype.toString.call(value) === "[object Date]" && !Number.isNaN(Number(value)),
];
const START: Kind = ['"trim-horizon", "latest" or a `Date`', (value) => isText(value) || value instanceof Date];
const oneOf = (...texts: string[]): Kind => [
  texts.map((text) => `"${text}"`).join(" or "),
  (value) => texts.includes(value as string),
];

const call: Kinds<CallOptions> = { signal: SIGNAL };
const run: Kinds<RunOptions> = { concurrency: NUMBER, order: oneOf("shard", "key") };

/** The options of each constructor and method that takes some. */
const OPTIONS = {
  "new Cluster": {
    endpoints: ENDPOINTS,
    credentials: CREDENTIALS,
    role: TEXT,
    tokenFile: TEXT,
    tlsAuthority: TEXT,
    tlsCertificate: TEXT,
    tlsKey: TEXT,
    zone: TEXT,
    compression: TEXT,
    log: FUNCTION,
  } satisfies Kinds<ClusterOptions>,
  "new Streams": { cluster: CLUSTER, timeoutMs: NUMBER } satisfies Kinds<AdminOptions>,
  "new Groups": { cluster: CLUSTER, timeoutMs: NUMBER } satisfies Kinds<AdminOptions>,
  "new Queues": { cluster: CLUSTER, timeoutMs: NUMBER } satisfies Kinds<AdminOptions>,
  "new Triggers": { cluster: CLUSTER, timeoutMs: NUMBER } satisfies Kinds<AdminOptions>,
  "new Producer": {
    cluster: CLUSTER,
    timeoutMs: NUMBER,
    bufferBytes: NUMBER,
    whenFull: oneOf("wait", "fail"),
  } satisfies Kinds<ProducerOptions>,
  "new Worker": {
    cluster: CLUSTER,
    member: TEXT,
    autoAck: BOOLEAN,
    maxUnackedBytes: NUMBER,
    maxShards: COUNT,
    wholeRecords: BOOLEAN,
    connectTimeoutMs: NUMBER,
    signal: SIGNAL,
    stopOnSignal: BOOLEAN,
    exitOnSignal: BOOLEAN,
    queue: BOOLEAN,
    visibilityMs: NUMBER,
    maxReceives: NUMBER,
    timeLimitMs: NUMBER,
    onShard: FUNCTION,
  } satisfies Kinds<WorkerOptions>,
  read: {
    start: TIME,
    end: TIME,
    last: COUNT,
    follow: BOOLEAN,
    shard: COUNT,
    wholeRecords: BOOLEAN,
    cluster: CLUSTER,
    timeoutMs: NUMBER,
    signal: SIGNAL,
  } satisfies Kinds<ReadOptions>,
  run,
  runBatches: { ...run, maxRecords: NUMBER, maxWaitMs: MILLIS } satisfies Kinds<RunBatchesOptions>,
  "create of a stream": {
    ...call,
    shards: COUNT,
    replication: COUNT,
    retentionHours: COUNT,
    maxRecordBytes: COUNT,
  } satisfies Kinds<CreateStreamOptions>,
  "create of a group": { ...call, start: START } satisfies Kinds<CreateGroupOptions>,
  "create of a queue": {
    ...call,
    start: START,
    visibilityMs: MILLIS,
    maxReceives: COUNT,
    delayMs: MILLIS,
    timeLimitMs: MILLIS,
  } satisfies Kinds<CreateQueueOptions>,
  "create of a trigger": {
    ...call,
    url: TEXT,
    secret: TEXT,
    headers: HEADERS,
    function: TEXT,
    start: START,
    paused: BOOLEAN,
    batchSize: COUNT,
    batchBytes: COUNT,
    windowMs: MILLIS,
    filters: TEXTS,
    sqlFilter: TEXT,
    lanes: COUNT,
    concurrency: COUNT,
    callTimeoutMs: MILLIS,
    deadLetters: TEXT,
    retries: COUNT,
    maxAgeMs: MILLIS,
    halve: BOOLEAN,
  } satisfies Kinds<CreateTriggerOptions>,
  close: { timeoutMs: MILLIS } satisfies Kinds<CloseOptions>,
  retry: { afterMs: NUMBER } satisfies Kinds<RetryOptions>,
  "the call": call,
};

/** Programs share one object with these among several classes. */
const SHARED = new Set(["cluster", "timeoutMs", "connectTimeoutMs", "signal"]);

/** Refuses options that nothing in the library has, and values of another kind. */
export function checkOptions(of: keyof typeof OPTIONS, given: unknown): void {
  if (CLUSTER[1](given)) {
    throw new InvalidRequestError(
      `\`${of}\` takes an object with options: write \`{ cluster }\` instead of \`cluster\``,
    );
  }
  // A list, a date or a signal has another tag.
  if (Object.prototype.toString.call(given) !== "[object Object]") {
    throw new InvalidRequestError(`\`${of}\` takes an object with options, but received ${show(given)}`);
  }
  const kinds: Readonly<Record<string, Kind>> = OPTIONS[of];
  for (const [name, value] of Object.entries(given as object)) {
    if (value === undefined) continue;
    const kind = Object.hasOwn(kinds, name) ? kinds[name] : undefined;
    if (kind !== undefined) check(name, kind, value);
    else if (!SHARED.has(name)) refuseOrWarn(of, name);
  }
}

function refuseOrWarn(of: string, name: string): void {
  const owner = Object.entries(OPTIONS).find(([, kinds]) => Object.hasOwn(kinds, name))?.[0];
  if (owner !== undefined) {
    process.emitWarning(`\`${of}\` ignores \`${name}\`, which is an option of \`${owner}\``, "ThalwegWarning");
    return;
  }
  const alike = Object.values(OPTIONS)
    .flatMap(Object.keys)
    .find((known) => known.toLowerCase().startsWith(name.toLowerCase()) || name.startsWith(known));
  const remedy = alike === undefined ? "" : `: did you mean \`${alike}\`?`;
  throw new InvalidRequestError(`\`${of}\` has no option \`${name}\`${remedy}`);
}

/** Refuses a name that is missing or no text. */
export function checkNames(names: Readonly<Record<string, unknown>>): void {
  for (const [name, value] of Object.entries(names)) check(name, TEXT, value);
}

/** Refuses a number of shards that no stream can have. */
export function checkShards(shards: unknown): void {
  check("shards", COUNT, shards);
}

/** Refuses a handler that is no function. */
export function checkHandler(handle: unknown): void {
  check("handle", FUNCTION, handle);
}

function check(name: string, [words, isRight]: Kind, value: unknown): void {
  if (!isRight(value)) throw new InvalidRequestError(`\`${name}\` must be ${words}, but is ${show(value)}`);
}

/** Does not show what is in objects, which may have secrets. */
function show(value: unknown): string {
  if (typeof value === "string") return JSON.stringify(value);
  if (typeof value === "function") return "a function";
  return typeof value === "object" && value !== null ? Object.prototype.toString.call(value) : String(value);
}
