/** What JavaScript programs pass, which no compiler has seen. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";

import { Cluster, Groups, InvalidRequestError, Producer, Streams, Worker } from "../src/index.js";

const cluster = new Cluster({ endpoints: "127.0.0.1:1", log: () => undefined });
const says = (text: RegExp) => (error: unknown) => error instanceof InvalidRequestError && text.test(error.message);

test("a cluster in place of the options is refused, and not replaced by the default one", () => {
  for (const make of [
    () => new Streams(cluster as object),
    () => new Groups(cluster as object),
    () => new Producer("orders", cluster as object),
    () => new Worker("orders", "billing", cluster as object),
  ]) {
    assert.throws(make, says(/write `{ cluster }` instead of `cluster`/));
  }
});

test("options that are misspelt or of another kind are refused everywhere", async () => {
  const wrong = (value: unknown): never => value as never;
  const streams = new Streams({ cluster, timeoutMs: 100 });
  const groups = new Groups({ cluster, timeoutMs: 100 });
  const worker = new Worker("orders", "billing", { cluster });
  const cases: [RegExp, () => unknown][] = [
    [/takes an object with options, but received "node-1:4567"/, () => new Cluster(wrong("node-1:4567"))],
    [/no option `endpoint`: did you mean `endpoints`\?/, () => new Cluster(wrong({ endpoint: "node-1:4567" }))],
    [/`credentials` must be a path, or an access key with/, () => new Cluster(wrong({ credentials: { key: "AK1" } }))],
    [/`cluster` must be a `Cluster`, but is null/, () => new Streams(wrong({ cluster: null }))],
    [/`cluster` must be a `Cluster`, but is "node/, () => new Producer("orders", wrong({ cluster: "node-1:4567" }))],
    [/no option `timeout`: did you mean `timeoutMs`\?/, () => new Producer("orders", wrong({ timeout: 5 }))],
    [/`stream` must be a string, but is undefined/, () => new Producer(wrong(undefined))],
    [/`group` must be a string, but is \[object Object\]/, () => new Worker("orders", wrong({ group: "billing" }))],
    [/`autoAck` must be `true` or `false`, but is "false"/, () => new Worker("a", "b", wrong({ autoAck: "false" }))],
    [/`handle` must be a function/, () => worker.run(wrong(undefined))],
    [/`order` must be "shard" or "key", but is "keys"/, () => worker.run(() => undefined, wrong({ order: "keys" }))],
    [/takes an object with options, but received 4/, () => streams.create("orders", wrong(4))],
    [/takes an object with options, but received \[object Date\]/, () => groups.create("a", "b", wrong(new Date()))],
    [
      /takes an object with options, but received \[object AbortSignal\]/,
      () => streams.list(wrong(AbortSignal.abort())),
    ],
    [/`shards` must be a whole number below 2\^32, but is undefined/, () => streams.scale("orders", wrong(undefined))],
    [/`shards` must be a whole number below 2\^32, but is 1.5/, () => streams.create("orders", { shards: 1.5 })],
    [/`timeoutMs` must be a number, but is NaN/, () => new Groups({ timeoutMs: NaN })],
    [/write `send\({ partitionKey, data }\)`/, () => new Producer("orders", { cluster }).send(wrong("key"))],
    [/`name` must be a string/, () => streams.delete(wrong({ name: "orders" }))],
  ];
  for (const [text, call] of cases) await assert.rejects(Promise.resolve().then(call), says(text), String(call));
});

test("one object may have the options of several classes", async () => {
  const options = { cluster, timeoutMs: 5_000, connectTimeoutMs: 5_000, bufferBytes: undefined };
  for (const made of [new Streams(options), new Producer("a", options), new Worker("a", "b", options)]) assert.ok(made);
  const warned = once(process, "warning");
  assert.ok(new Worker("a", "b", { cluster, concurrency: 1 } as object));
  assert.match(String(await warned), /`new Worker` ignores `concurrency`, which is an option of `run`/);
});
