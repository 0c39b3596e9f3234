/** The agent for TypeScript: carries out the commands of ../../../tests/clients/conformance/README.md. */

import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

import {
  Groups,
  Producer,
  read,
  type RunBatchesOptions,
  type ShardEvent,
  type Stats,
  type StreamRecord,
  Streams,
  ThalwegError,
  Worker,
} from "../src/index.js";

type Form = "shards" | "keys" | "loop" | "batches" | "key_batches" | "collect";
interface Queue {
  visibility_ms: number;
  max_receives: number;
  time_limit_ms: number;
}
type Command = { id: string; timeout_ms?: number; compute_ms?: number } & (
  | { do: "create_stream"; stream: string; shards: number }
  | { do: "create_group"; stream: string; group: string }
  | {
      do: "produce";
      stream: string;
      keys: number;
      records: number;
      bytes: number;
      pause_ms: number;
      close_ms?: number;
    }
  | { do: "follow"; stream: string; records: number; start_ms?: number }
  | { do: "put"; stream: string; key: string; bytes: number }
  | {
      do: "work";
      stream: string;
      group: string;
      member: string;
      handle_ms: number;
      form?: Form;
      queue?: Queue;
      events?: boolean;
      batch_records?: number;
      batch_wait_ms?: number;
    }
  | { do: "pause" | "resume" | "stats"; only: number[] }
  | { do: "stop" }
);
type Of<Name> = Extract<Command, { do: Name }>;

// Longer than a busy machine needs for anything.
const TIMEOUT_MS = 60_000;

const workers = new Map<string, { worker: Worker; ended: Promise<void> }>();
const watched = new Map<string, { stats(): Stats }>();

/** The failure that a record has asked for. */
class HandlerError extends Error {}

function compute(ms = 0): void {
  const until = performance.now() + ms;
  while (performance.now() < until);
}

function report(id: string, event: string, fields: object = {}): void {
  process.stdout.write(`${JSON.stringify({ event, id, ...fields })}\n`);
}

function failure(error: unknown): object {
  if (!(error instanceof ThalwegError)) throw error;
  return { reason: error.reason, perhaps_applied: error.perhapsApplied, message: error.message };
}

async function follow({ id, stream, records, start_ms = 1, ...times }: Of<"follow">): Promise<void> {
  let left = records;
  const reader = read(stream, { start: new Date(start_ms), follow: true, timeoutMs: times.timeout_ms ?? TIMEOUT_MS });
  watched.set(id, reader);
  for await (const record of reader) {
    report(id, "read", { data: record.data.toString().trimEnd() });
    compute(times.compute_ms);
    left -= 1;
    if (left === 0) break;
  }
}

async function produce({ id, stream, keys, records, bytes, pause_ms, ...times }: Of<"produce">): Promise<void> {
  const producer = new Producer(stream, { timeoutMs: times.timeout_ms ?? TIMEOUT_MS });
  watched.set(id, producer);
  for (let n = 0; n < records; n += 1) {
    await producer.ready();
    producer.send({ partitionKey: `${id}-${n % keys}`, data: `${id} ${n}`.padEnd(bytes) }).then(
      ({ shard, sequenceNumber }) => report(id, "written", { n, shard, sequence_number: sequenceNumber }),
      (error: unknown) => report(id, "failed", { n, ...failure(error) }),
    );
    if (pause_ms > 0) await sleep(pause_ms);
  }
  await producer.close({ timeoutMs: times.close_ms });
}

async function put({ id, stream, key, bytes }: Of<"put">): Promise<void> {
  const producer = new Producer(stream, { timeoutMs: TIMEOUT_MS });
  try {
    const { shard, sequenceNumber } = await producer.send({ partitionKey: key, data: " ".repeat(bytes) });
    report(id, "written", { n: 0, shard, sequence_number: sequenceNumber });
  } finally {
    await producer.close();
  }
}

async function run(
  worker: Worker,
  form: Form,
  batching: RunBatchesOptions,
  handleAll: (records: readonly StreamRecord[]) => Promise<void>,
): Promise<void> {
  switch (form) {
    case "shards":
      return worker.run((record) => handleAll([record]));
    case "keys":
      return worker.run((record) => handleAll([record]), { order: "key", concurrency: 8 });
    case "loop":
    case "collect":
      for await (const record of worker) await handleAll([record]);
      return;
    case "batches":
      return worker.runBatches(handleAll, batching);
    case "key_batches":
      return worker.runBatches(handleAll, { ...batching, order: "key" });
  }
}

const CRASH_CODE = 70;

/** Does what the beginning of the data asks for. */
async function misbehave(data: string): Promise<void> {
  if (data.startsWith("print")) console.log("# as told");
  if (data.startsWith("crash")) process.exit(CRASH_CODE);
  if (data.startsWith("hang")) await new Promise(() => undefined);
  if (data.startsWith("cancel")) throw undefined as unknown;
}

function work({ id, stream, group, member, handle_ms, form = "shards", queue, ...more }: Of<"work">): void {
  const collected: StreamRecord[] = [];
  const onShard = ({ kind, shard }: ShardEvent): void => {
    report(id, "shard", { kind, shard });
    for (const record of collected) if (record.shard === shard) record.ack();
  };
  const options =
    queue === undefined
      ? { member, autoAck: form !== "collect", onShard: more.events ? onShard : undefined }
      : {
          queue: true,
          visibilityMs: queue.visibility_ms,
          maxReceives: queue.max_receives,
          timeLimitMs: queue.time_limit_ms || undefined,
        };
  const connectTimeoutMs = more.timeout_ms ?? TIMEOUT_MS;
  const worker = new Worker(stream, queue === undefined ? group : stream, { ...options, connectTimeoutMs });
  const handleAll = async (records: readonly StreamRecord[]): Promise<void> => {
    if (more.events) report(id, "batch", { shard: records[0]!.shard, records: records.length });
    if (form === "collect") collected.push(...records);
    for (const { shard, sequenceNumber, token, receiveCount, partitionKey, data } of records) {
      const text = data.toString().trimEnd();
      const where = { shard, sequence_number: sequenceNumber, token: Number(token) };
      report(id, "handled", { ...where, receive_count: receiveCount, key: partitionKey, data: text });
    }
    compute(more.compute_ms);
    await misbehave(records[0]!.data.toString());
    if (handle_ms > 0) await sleep(handle_ms);
    const first = records[0]!;
    if (first.data.toString().startsWith("fail")) throw new HandlerError("as told");
    if (first.data.toString().startsWith("hopeless")) first.giveUp("as told");
  };
  watched.set(id, worker);
  const batching = { maxRecords: more.batch_records, maxWaitMs: more.batch_wait_ms };
  const ended = run(worker, form, batching, handleAll).catch((error: unknown) =>
    error instanceof HandlerError ? report(id, "died") : report(id, "error", failure(error)),
  );
  workers.set(id, { worker, ended });
}

async function stop(id: string): Promise<void> {
  const working = workers.get(id);
  working?.worker.stop();
  await working?.ended;
}

async function carryOut(command: Command): Promise<void> {
  switch (command.do) {
    case "pause":
    case "resume":
    case "stats": {
      if (command.do !== "stats") workers.get(command.id)?.worker[command.do](...command.only);
      const stats = watched.get(command.id)?.stats();
      report(command.id, "stats", { ...stats, buffered_bytes: stats?.bufferedBytes, lag_ms: stats?.lagMs });
      return;
    }
    case "put":
      await put(command);
      return;
    case "work":
      work(command);
      return;
    case "create_stream":
      await new Streams({ timeoutMs: TIMEOUT_MS }).create(command.stream, { shards: command.shards });
      break;
    case "create_group":
      await new Groups({ timeoutMs: command.timeout_ms ?? TIMEOUT_MS }).create(command.stream, command.group);
      break;
    case "follow":
      await follow(command);
      break;
    case "produce":
      await produce(command);
      break;
    case "stop":
      await stop(command.id);
  }
  report(command.id, "done");
}

const running: Promise<void>[] = [];
for await (const line of createInterface({ input: process.stdin })) {
  if (line.trim() === "") continue;
  const command = JSON.parse(line) as Command;
  running.push(carryOut(command).catch((error: unknown) => report(command.id, "error", failure(error))));
}
for (const { worker } of workers.values()) worker.stop();
await Promise.all([...running, ...[...workers.values()].map(({ ended }) => ended)]);
