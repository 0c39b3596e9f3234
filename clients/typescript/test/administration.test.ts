/** Queues and triggers of a running cluster. */

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { Cluster, QueueNotFoundError, Queues, TriggerNotFoundError, Triggers, Worker } from "../src/index.js";
import { DevCluster, eventually, WAIT_MS } from "./support/dev-cluster.js";
import { FakeQueue } from "./support/fake-queue.js";

let cluster: DevCluster;
let stream: string;
before(async () => {
  cluster = await DevCluster.start();
  stream = await cluster.stream();
  cluster.put(stream, ["k:a", "k:b"]);
});
after(() => cluster.stop());

test("a queue and its dead letters are administered", async () => {
  const queues = new Queues({ cluster: cluster.client(), timeoutMs: WAIT_MS });
  const made = await queues.create(stream, "mail", { delayMs: 1, timeLimitMs: 60_000 });
  assert.deepEqual([made.delayMs, made.timeLimitMs], [1, 60_000]);
  let left = 2;
  for await (const record of new Worker(stream, "mail", { queue: true, cluster: cluster.client() })) {
    record.giveUp("no address");
    if (--left === 0) break;
  }
  const [first, second] = await queues.deadLetters("mail");
  assert.equal(first!.reason, "no address");
  await queues.restoreDeadLetter("mail", first!.sequenceNumber);
  await queues.dropDeadLetter("mail", second!.sequenceNumber);
  const { visible, deadLetters } = await queues.describe("mail");
  assert.deepEqual([visible, deadLetters], [1, 0]);
  await queues.purge("mail");
  await eventually(async () => (await queues.describe("mail")).visible === 0);
  await queues.delete("mail");
  await assert.rejects(queues.describe("mail"), QueueNotFoundError);
});

test("a trigger is administered", async () => {
  const triggers = new Triggers({ cluster: cluster.client(), timeoutMs: WAIT_MS });
  const webhook = { url: "http://127.0.0.1:1/", secret: `whsec_${"A".repeat(32)}`, headers: { "X-Key": "k" } };
  const made = await triggers.create(stream, "hook", { ...webhook, batchBytes: 2048, paused: true });
  assert.deepEqual(made.headerNames, ["x-key"]);
  await eventually(async () => (await triggers.describe("hook")).shards[0]!.recordsBehind === 2);
  await triggers.purge("hook");
  await eventually(async () => (await triggers.describe("hook")).shards[0]!.recordsBehind === 0);
  await triggers.delete("hook");
  await assert.rejects(triggers.describe("hook"), TriggerNotFoundError);
});

test("a setting that an older node ignores is an error", async (t) => {
  const queues = new Queues({ cluster: new Cluster({ endpoints: (await FakeQueue.start(t)).endpoint }) });
  await assert.rejects(queues.create("orders", "mail", { delayMs: 1 }), /without `delayMs`/);
});
