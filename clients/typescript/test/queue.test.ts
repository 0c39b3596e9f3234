/** Workers of queues. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { PermissionDeniedError, Worker } from "../src/index.js";
import { ReceivedRecord } from "../src/proto/thalweg/v1/groups.js";
import { Held } from "../src/queue/held.js";
import { eventually } from "./support/dev-cluster.js";
import { FakeQueue } from "./support/fake-queue.js";

test("a failure rejects its record, and the worker goes on", async (t) => {
  const node = await FakeQueue.start(t, "fails", "later", "early", "hopeless", "good");
  const worker = node.worker();
  await worker.run(
    (record) => {
      assert.equal(record.receiveCount, 2);
      const text = record.data.toString();
      if (text === "fails") throw new RangeError("no address");
      if (text === "later") record.retry("busy", { afterMs: 90_000 });
      if (text === "early") record.postpone(5_000);
      if (text === "hopeless") record.giveUp("not JSON");
      if (text === "good") worker.stop();
    },
    { concurrency: 1 },
  );
  assert.deepEqual(node.acked, ["good"]);
  assert.deepEqual(
    node.rejections.filter(({ unhandled }) => unhandled).map(({ receipts }) => receipts),
    [["early"]],
  );
  assert.deepEqual(
    node.rejections.map(({ receipts, reason, delayMs, giveUp }) => [receipts, reason, delayMs, giveUp]),
    [
      [["fails"], "RangeError: no address", undefined, false],
      [["later"], "busy", 90_000n, false],
      [["early"], "", 5_000n, false],
      [["hopeless"], "not JSON", undefined, true],
    ],
  );
});

test("slow handlers keep their records hidden, get no more, and share an acknowledgement", async (t) => {
  const node = await FakeQueue.start(t, "a", "b", "c");
  const worker = node.worker({ visibilityMs: 1_000 });
  const extended = eventually(() => node.extensions.length >= 2).finally(() => worker.stop());
  await worker.run(() => extended, { concurrency: 2 });
  assert.deepEqual([node.extensions[0]?.receipts, node.extensions[0]?.visibilityMs], [["a", "b"], 1_000n]);
  assert.deepEqual([node.acks.map(({ receipts }) => receipts), node.visible], [[["a", "b"]], ["c"]]);
});

test("an acknowledgement is repeated until its outcome is known", async (t) => {
  const node = await FakeQueue.start(t, "a");
  node.failures.ack = ["UNAVAILABLE", "unknown"];
  const worker = node.worker();
  await worker.run(() => worker.stop());
  assert.deepEqual(node.acked, ["a", "a", "a"]);
});

test("packed records are acknowledged together, also when the worker stops", async (t) => {
  const node = await FakeQueue.start(t, ",", "a,b", "c");
  const [worker, handled] = [node.worker(), [] as string[]];
  for await (const record of worker) {
    handled.push(record.data.toString());
    worker.stop();
  }
  assert.deepEqual([handled, node.acked, node.visible], [["a", "b"], [",", "a,b"], ["c"]]);
});

test("a failed batch rejects the records without an outcome", async (t) => {
  const node = await FakeQueue.start(t, "a", "b", "c");
  const worker = node.worker();
  await worker.runBatches((records) => {
    records[0]!.ack();
    worker.stop();
    throw new Error("the disk is full");
  });
  assert.deepEqual([node.acked, node.rejections.map(({ receipts }) => receipts)], [["a"], [["b", "c"]]]);
});

test("a loop that ends early gives its record back at once", async (t) => {
  const node = await FakeQueue.start(t, "a", "b");
  for await (const record of node.worker()) if (record.data.length > 0) break;
  assert.deepEqual(
    [node.rejections.map(({ receipts, delayMs }) => [receipts, delayMs]), node.visible],
    [[[["a"], 0n]], ["b"]],
  );
});

test("records that no handler has got are given back as unhandled, and none while it is extended", () => {
  const held = new Held(100, () => undefined);
  for (const receipt of "ab") held.arrive(ReceivedRecord.create({ receipt, records: [{}] }));
  assert.equal(held.room(5), 0);
  const { record, receipt } = held.take(1)[0]!;
  held.giveBackWaiting();
  assert.deepEqual(
    held.takeSettling().map(({ text, rejection }) => [text, rejection?.unhandled]),
    [["b", true]],
  );
  record.retry();
  receipt.isInExtension = true;
  assert.deepEqual(held.takeSettling(), []);
});

test("a worker that may not create its queue works, and tells once that it is full", async (t) => {
  const node = await FakeQueue.start(t, "a", "b");
  [node.failures.createQueue, node.isFull] = [["PERMISSION_DENIED"], true];
  const worker = node.worker();
  await worker.run((record) => record.data.toString() === "b" && worker.stop(), { concurrency: 1 });
  assert.deepEqual(node.acked, ["a", "b"]);
  assert.equal(node.logged.filter((line) => line.includes("queue `mail` is full")).length, 1);
});

test("a worker ends if the cluster refuses its acknowledgements", async (t) => {
  const node = await FakeQueue.start(t, "a");
  node.failures.ack = Array<string>(100).fill("PERMISSION_DENIED");
  await assert.rejects(
    node.worker().run(() => undefined),
    PermissionDeniedError,
  );
});

test("a handler of the wrong kind stops the worker", async (t) => {
  const node = await FakeQueue.start(t, "a", "b");
  await assert.rejects(
    node.worker().run(() => () => undefined, { concurrency: 1 }),
    /a function that is never called/,
  );
  assert.deepEqual(node.visible, ["b"]);
});

test("options without a meaning are refused", async () => {
  for (const options of [{ member: "m" }, { maxShards: 1 }, { visibilityMs: 30 }, { maxReceives: 1_001 }]) {
    assert.throws(
      () => new Worker("orders", "mail", { queue: true, ...options }),
      new RegExp(Object.keys(options)[0]!),
    );
  }
  assert.throws(() => new Worker("orders", "mail", { maxReceives: 3 }), /add `queue: true`/);
  await assert.rejects(
    new Worker("orders", "mail", { queue: true }).run(() => undefined, { order: "key" }),
    /`order` cannot be used with/,
  );
});
