/** Creating, describing, purging and deleting triggers. */

import { type AdminOptions, type CallOptions, Calls } from "./calls.js";
import { checkKept, QueueNotFoundError, TriggerNotFoundError } from "./errors.js";
import { type ShardProgress, type Start, toProgress, toStart } from "./groups.js";
import { checkNames, checkOptions } from "./options.js";
import {
  type Trigger as TriggerMessage,
  TriggerServiceService as service,
  type TriggerSettings,
} from "./proto/thalweg/v1/trigger.js";
import { toBigInt } from "./queue/options.js";

/** Settings of a new trigger. The defaults are those of `thalweg trigger create`. */
export interface CreateTriggerOptions extends CallOptions {
  /** The address of a webhook. A trigger has either this or `function`. */
  url?: string | undefined;
  /** Signs the calls of a webhook, which needs it: `whsec_` and 24 to 64 random bytes in Base64. */
  secret?: string | undefined;
  /** Sent with each call of a webhook, and kept as secrets. */
  headers?: Readonly<Record<string, string>> | undefined;
  /** The name or the address of a function. */
  function?: string | undefined;
  /** Default: the oldest record. */
  start?: Start | undefined;
  /** Whether it makes no call until it is resumed. */
  paused?: boolean | undefined;
  /** Most records of a call. */
  batchSize?: number | undefined;
  /** Most bytes of a call. */
  batchBytes?: number | undefined;
  /** How long a record waits for a full batch. */
  windowMs?: number | undefined;
  /** Lambda's patterns, of which a record must match one. */
  filters?: readonly string[] | undefined;
  /** A condition that a record must meet. */
  sqlFilter?: string | undefined;
  /** Most calls at a time for a shard. */
  lanes?: number | undefined;
  /** Most calls at a time from a node. */
  concurrency?: number | undefined;
  /** How long a call may take. */
  callTimeoutMs?: number | undefined;
  /** The stream for records that are given up. */
  deadLetters?: string | undefined;
  /** After so many retries, a record is given up. */
  retries?: number | undefined;
  /** At this age, a record is given up. */
  maxAgeMs?: number | undefined;
  /** Whether a failing batch is halved until the failing record is alone. Nodes from 0.2.0 on always do that. */
  halve?: boolean | undefined;
}

/** A trigger: the nodes call a webhook or a function with the records of a stream. Texts that it lacks are empty. */
export interface Trigger {
  name: string;
  stream: string;
  url: string;
  function: string;
  deadLetters: string;
  headerNames: string[];
  paused: boolean;
  created: Date;
}

/** A trigger with its positions. */
export interface TriggerDescription {
  trigger: Trigger;
  /** What keeps nodes from calling. */
  problems: string[];
  shards: ShardProgress[];
}

/** The triggers of a cluster. */
export class Triggers {
  readonly #calls: Calls;

  constructor(options: AdminOptions = {}) {
    checkOptions("new Triggers", options);
    this.#calls = new Calls(options);
  }

  /** Creates a trigger. Repeating the call changes nothing. */
  async create(stream: string, trigger: string, options: CreateTriggerOptions): Promise<Trigger> {
    checkNames({ stream, trigger });
    checkOptions("create of a trigger", options);
    const { start = "trim-horizon", secret = "", paused = false, headers = {} } = options;
    const settings = toSettings(options);
    const request = { name: trigger, streamName: stream, settings, start: toStart(start), secret, paused, headers };
    const made = (await this.#calls.call(service.createTrigger, request, options)).trigger!;
    checkKept(`trigger \`${trigger}\``, {
      headers: Object.keys(headers).length === 0 || made.headerNames.length > 0,
      batchBytes: !settings.batchBytes || Boolean(made.settings?.batchBytes),
      sqlFilter: !settings.sqlFilter || Boolean(made.settings?.sqlFilter),
    });
    return toTrigger(made);
  }

  /** Returns what a trigger waits for, and how far it is behind in each shard. */
  async describe(trigger: string, options: CallOptions = {}): Promise<TriggerDescription> {
    checkNames({ trigger });
    checkOptions("the call", options);
    const described = await this.#calls.call(service.describeTrigger, { name: trigger }, options).catch(ofTrigger);
    return {
      trigger: toTrigger(described.trigger!),
      problems: described.nodes.map(({ problem }) => problem).filter(Boolean),
      shards: described.shards.map(toProgress),
    };
  }

  /** Lets a trigger pass over all records that have arrived. The stream keeps them. */
  async purge(trigger: string, options: CallOptions = {}): Promise<void> {
    checkNames({ trigger });
    checkOptions("the call", options);
    const request = { name: trigger, start: toStart("latest") };
    // A second attempt would pass over the records since the first.
    await this.#calls.call(service.seekTrigger, request, options, { isIdempotent: false }).catch(ofTrigger);
  }

  /** Deletes a trigger, its positions and its secrets. Its dead letters stay. */
  async delete(trigger: string, options: CallOptions = {}): Promise<void> {
    checkNames({ trigger });
    checkOptions("the call", options);
    const wasDone = { after: "JOB_NOT_FOUND", response: {} };
    await this.#calls.call(service.deleteTrigger, { name: trigger }, options, { wasDone }).catch(ofTrigger);
  }
}

/** The cluster has one reason for a missing queue and a missing trigger. */
function ofTrigger(error: unknown): never {
  throw error instanceof QueueNotFoundError ? new TriggerNotFoundError(error.message, error) : error;
}

function toSettings(options: CreateTriggerOptions): TriggerSettings {
  return {
    url: options.url ?? "",
    function: options.function ?? "",
    batchSize: options.batchSize,
    batchBytes: toBigInt(options.batchBytes),
    windowMs: BigInt(options.windowMs ?? 0),
    filters: [...(options.filters ?? [])],
    sqlFilter: options.sqlFilter ?? "",
    lanes: options.lanes,
    concurrency: options.concurrency,
    timeoutMs: toBigInt(options.callTimeoutMs),
    deadLetters: options.deadLetters ?? "",
    retries: options.retries,
    maxAgeMs: toBigInt(options.maxAgeMs),
    halve: options.halve ?? false,
    aws: "",
  };
}

function toTrigger({ name, streamName, settings, headerNames, paused, createdMs }: TriggerMessage): Trigger {
  return {
    name,
    stream: streamName,
    url: settings!.url,
    function: settings!.function,
    deadLetters: settings!.deadLetters,
    headerNames,
    paused,
    created: new Date(Number(createdMs)),
  };
}
