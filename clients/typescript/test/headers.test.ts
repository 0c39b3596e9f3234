/** Headers, the producer's time, and the traces of OpenTelemetry. */

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";

import { trace } from "@opentelemetry/api";
import { NodeTracerProvider } from "@opentelemetry/sdk-trace-node";

import {
  Cluster,
  type NewRecord,
  Producer,
  Queues,
  read,
  type StreamRecord,
  Worker,
  type WorkerOptions,
} from "../src/index.js";
import { Outbox } from "../src/producer/outbox.js";
import { toMessage } from "../src/producer/record.js";
import { WorkRecord } from "../src/proto/thalweg/v1/groups.js";
import type { PutRecord } from "../src/proto/thalweg/v1/plain.js";
import { ReadRecord } from "../src/record.js";
import { DevCluster, WAIT_MS } from "./support/dev-cluster.js";
import { FakeLog, FakeNode } from "./support/fake-node.js";

const TIME = new Date(-1_500);
const RECORD = { partitionKey: "key", data: "data" };

// It has no exporter.
new NodeTracerProvider().register();
const tracer = trace.getTracer("test");

let cluster: DevCluster;
before(async () => (cluster = await DevCluster.start()));
after(() => cluster.stop());

async function handleSome(
  [stream, group]: [string, string],
  options: WorkerOptions,
  count: number,
  handle: (record: StreamRecord) => unknown = () => undefined,
): Promise<StreamRecord[]> {
  const worker = new Worker(stream, group, { cluster: cluster.client(), connectTimeoutMs: WAIT_MS, ...options });
  const handled: StreamRecord[] = [];
  await worker.run(async (record) => {
    await handle(record);
    if (handled.push(record) === count) worker.stop();
  });
  return handled;
}

async function readAll(stream: string): Promise<ReadRecord[]> {
  const records = [];
  for await (const record of read(stream, { cluster: cluster.client(), timeoutMs: WAIT_MS })) records.push(record);
  return records;
}

test("headers and the time reach every kind of reader, and stay with a record that is sent on", async () => {
  const [stream, copies] = [await cluster.stream(), await cluster.stream()];
  const producer = new Producer(stream, { cluster: cluster.client() });
  const pairs = [
    ["type", "first"],
    ["bytes", new Uint8Array([0, 255])],
    ["empty", ""],
    ["null", null],
    ["type", "läst"],
  ] as const;
  await producer.sendAll([
    { partitionKey: "key", data: "pairs", headers: pairs, producerTime: TIME },
    { partitionKey: "key", data: "object", headers: { type: "order" } },
    { partitionKey: "key", data: "plain" },
  ]);
  await producer.close();
  const wanted = {
    pairs: [pairs.map(([name, value]) => [name, value === null ? null : Buffer.from(value)]), "läst", TIME],
    object: [[["type", Buffer.from("order")]], "order", undefined],
    plain: [[], undefined, undefined],
  };
  const check = (records: ReadRecord[]): void => {
    const seen = records.map((one) => [one.data, [one.headers, one.header("type")?.toString(), one.producerTime]]);
    assert.deepEqual(Object.fromEntries(seen), wanted);
    for (const one of records) {
      assert.deepEqual([one.header("null"), one.binaryKey, one.isTombstone], [undefined, undefined, false]);
    }
  };

  check(await readAll(stream));
  const forwarder = new Producer(copies, { cluster: cluster.client() });
  check(await handleSome([stream, "readers"], {}, 3, (record) => forwarder.send(record)));
  await forwarder.close();
  check(await readAll(copies));
  const [queue, queues] = [`${stream}-jobs`, new Queues({ cluster: cluster.client(), timeoutMs: WAIT_MS })];
  check(await handleSome([stream, queue], { queue: true }, 3, (record) => record.giveUp("later")));
  for (const letter of await queues.deadLetters(queue)) await queues.restoreDeadLetter(queue, letter.sequenceNumber);
  check(await handleSome([stream, queue], { queue: true }, 3));
});

test("a record of Kafka shows its binary key, its null, and any time", () => {
  const message = WorkRecord.create({ binaryKey: Buffer.from([255]), isTombstone: true, producerTimeMs: 1n << 62n });
  const { binaryKey, isTombstone, producerTime } = new ReadRecord(message, 0, 0);
  assert.deepEqual([binaryKey, isTombstone, producerTime], [Buffer.from([255]), true, new Date(8.64e15)]);
  const keys = [message, WorkRecord.create({ hasNullKey: true })].map((one) => new ReadRecord(one, 0, 0).hasNullKey);
  assert.deepEqual(keys, [false, true]);
});

test("group and queue workers get all of many headers", async () => {
  const stream = await cluster.stream();
  const producer = new Producer(stream, { cluster: cluster.client() });
  await producer.send({ ...RECORD, headers: Array.from({ length: 200 }, () => ["attempt", "1"] as const) });
  await producer.close();
  for (const queue of [false, true]) {
    const [record] = await handleSome([stream, queue ? `${stream}-jobs` : "readers"], { queue }, 1);
    assert.equal(record?.headers.length, 200);
  }
});

test("the limits of headers are those of the cluster", async () => {
  const producer = new Producer(await cluster.stream(), { cluster: cluster.client() });
  const send = (more: object): Promise<unknown> => producer.send({ ...RECORD, producerTime: TIME, ...more });
  const many = (length: number): [string, null][] => Array.from({ length }, () => ["n", null]);
  for (const headers of [many(100_000), new Map([["n".repeat(65_535), ""]]), { n: Buffer.alloc(1_000_000) }]) {
    await send({ headers });
  }
  const refused: [object, RegExp][] = [
    [{ headers: { ["é".repeat(32_768)]: "" } }, /has 65536 bytes/],
    [{ headers: { n: Buffer.alloc(99) }, data: Buffer.alloc((10 << 20) - 99) }, /at most 10 MiB/],
    [{ headers: { n: 1 } }, /"n" must be a string or bytes/],
    [{ headers: ["id", "42"] }, /list of pairs/],
    [{ headers: null }, /list of pairs/],
    [{ producerTime: 1_500 }, /not a valid `Date`/],
    [{ producerTime: new Date(NaN) }, /not a valid `Date`/],
  ];
  for (const [more, message] of refused) {
    await assert.rejects(send(more), { name: "InvalidRequestError", message, perhapsApplied: false });
  }
  await producer.close();
});

test("headers count towards requests and the buffer", () => {
  const bytesOf = (record: NewRecord): number => {
    const outbox = new Outbox(() => undefined);
    void outbox.add(toMessage(record), 0);
    return outbox.bytes;
  };
  assert.equal(bytesOf({ ...RECORD, headers: { n: Buffer.alloc(1_000) } }) - bytesOf(RECORD), 1_008);
});

test("an old node fails only the records that lose headers or a time", async (t) => {
  const node = await new FakeNode(new FakeLog()).start();
  t.after(() => node.stop());
  const producer = new Producer("orders", { cluster: new Cluster({ endpoints: node.endpoint }) });
  for (const more of [{ headers: { n: null } }, { producerTime: new Date(0) }]) {
    await assert.rejects(producer.send({ ...RECORD, ...more }), {
      message: /without its headers/,
      perhapsApplied: true,
    });
  }
  await tracer.startActiveSpan("send", () => producer.send({ ...RECORD, headers: {} }));
  await producer.close();
  const traced = node.requests.at(-1)?.records[0];
  assert.deepEqual([traced?.traceparent.length, traced?.headers], [55, []]);
});

test("a handler runs in the trace of the producer", async () => {
  const stream = await cluster.stream();
  const producer = new Producer(stream, { cluster: cluster.client() });
  const sent = await tracer.startActiveSpan("send", async (span) => {
    await producer.send({ partitionKey: "key", data: "traced" });
    return span.spanContext();
  });
  await producer.send({ partitionKey: "key", data: "plain" });
  await producer.send({ partitionKey: "key", data: "malformed", headers: { traceparent: Buffer.from([255]) } });
  await producer.close();
  for (const options of [{}, { queue: true, timeLimitMs: WAIT_MS }]) {
    const seen: Record<string, unknown> = {};
    await handleSome([stream, options.queue ? `${stream}-jobs` : "readers"], options, 3, async (record) => {
      await nextTurn();
      const active = trace.getActiveSpan()?.spanContext();
      seen[record.data.toString()] = active && [active.traceId, active.spanId];
    });
    assert.deepEqual(seen, { traced: [sent.traceId, sent.spanId], plain: undefined, malformed: undefined });
  }
});

/** A tombstone with a binary key, a record with an empty key, and one with a null key. */
function kafkaRecords(): [ReadRecord, ReadRecord, ReadRecord] {
  const one = (fields: Partial<WorkRecord>): ReadRecord =>
    new ReadRecord(WorkRecord.create({ partitionKey: "key", ...fields }), 0, 0);
  return [
    one({ binaryKey: Buffer.from([255]), isTombstone: true }),
    one({ binaryKey: Buffer.alloc(0) }),
    one({ hasNullKey: true }),
  ];
}

function kafkaFields({ binaryKey, hasNullKey, isTombstone }: PutRecord): unknown[] {
  return [binaryKey?.toString("hex"), hasNullKey, isTombstone];
}

test("a forwarded record keeps its Kafka key and tombstone, also as a copy", async (t) => {
  const node = await new FakeNode(new FakeLog()).start();
  t.after(() => node.stop());
  node.answer = (_, next) => ({ ...next(), keepsHeaders: true, keepsKafkaFields: true });
  const producer = new Producer("copies", { cluster: new Cluster({ endpoints: node.endpoint }) });
  await producer.sendAll([...kafkaRecords(), ...structuredClone(kafkaRecords())]);
  await producer.close();
  const wanted = [
    ["ff", false, true],
    ["", false, false],
    [undefined, true, false],
  ];
  assert.deepEqual(node.requests.flatMap(({ records }) => records).map(kafkaFields), [...wanted, ...wanted]);
});

test("a forwarded record uses the key and data that the program sets", () => {
  const [tombstone, , withoutKey]: [NewRecord, NewRecord, NewRecord] = kafkaRecords();
  assert.deepEqual(kafkaFields(toMessage({ ...tombstone, data: "restored" })), ["ff", false, false]);
  assert.deepEqual(kafkaFields(toMessage({ ...tombstone, partitionKey: "other" })), [undefined, false, true]);
  assert.deepEqual(kafkaFields(toMessage({ ...withoutKey, partitionKey: "other" })), [undefined, false, false]);
});

test("a forwarded record keeps a producer time that no Date can hold", () => {
  const producerTimeMs = (1n << 62n) + 1n;
  const record: NewRecord = new ReadRecord(WorkRecord.create({ partitionKey: "key", producerTimeMs }), 0, 0);
  assert.equal(toMessage(record).producerTimeMs, producerTimeMs);
  assert.equal(toMessage({ ...record, producerTime: TIME }).producerTimeMs, -1_500n);
});

test("a forwarded record fails if an old node drops its Kafka fields", async (t) => {
  const node = await new FakeNode(new FakeLog()).start();
  t.after(() => node.stop());
  node.answer = (_, next) => ({ ...next(), keepsHeaders: true });
  const producer = new Producer("copies", { cluster: new Cluster({ endpoints: node.endpoint }) });
  t.after(() => producer.close());
  for (const record of kafkaRecords()) {
    await assert.rejects(producer.send(record), { message: /without its Kafka key or tomb/, perhapsApplied: true });
  }
});
