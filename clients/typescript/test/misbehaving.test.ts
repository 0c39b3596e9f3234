/** A job counts as done only if its handler said so, and as dead only if it is itself at fault. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";

import { Metadata, status } from "@grpc/grpc-js";

import { fromStatus } from "../src/errors.js";
import { Cluster, Producer } from "../src/index.js";
import { eventually } from "./support/dev-cluster.js";
import { FakeQueue } from "./support/fake-queue.js";

const OVERDUE = "the job has passed its time limit of 0.3 s";
const hang = (): Promise<void> => new Promise(() => undefined);
const reasons = (node: FakeQueue): string[] =>
  node.rejections.flatMap(({ receipts, reason }) => receipts.map(() => reason));

test("a suspect runs alone, and stays hidden while it waits", async (t) => {
  const node = await FakeQueue.start(t, "a", "alone", "b");
  node.failures.ack = ["UNAVAILABLE"];
  const worker = node.worker({ visibilityMs: 1_000 });
  const extensions = (): number => node.extensions.filter(({ receipts }) => receipts.includes("alone")).length;
  let found: string[][] = [];
  await worker.run(async ({ data }) => {
    const { acked } = node;
    const before = extensions();
    if (data.toString() === "b") worker.stop();
    else await eventually(() => extensions() > before);
    if (data.toString() === "alone") found = [acked, [...node.visible]];
  });
  assert.deepEqual(found, [["a", "a"], ["b"]]);
});

test("whatever a handler throws fails its job aloud", async (t) => {
  const thrown: unknown[] = [undefined, null, Symbol("odd"), Object.create(null), AbortSignal.abort().reason];
  const node = await FakeQueue.start(t, ...Object.keys(thrown));
  const worker = node.worker();
  await worker.run(async ({ data }) => {
    await Promise.resolve();
    worker.stop();
    throw thrown[Number(data.toString())];
  });
  assert.deepEqual([node.acked, reasons(node).length, node.logged.length], [[], thrown.length, thrown.length]);
});

test("the time limit of the queue fails a job, whether or not its handler heeds the signal", async (t) => {
  const node = await FakeQueue.start(t, "heeds", "hangs", "good");
  node.timeLimitMs = 300n;
  const worker = node.worker();
  let aborted = 0;
  await worker.run(
    async (record) => {
      const text = record.data.toString();
      if (text === "heeds") aborted += (await once(record.signal, "abort")).length;
      if (text === "hangs") await hang();
      if (text === "good") worker.stop();
      record.ack();
    },
    { concurrency: 1 },
  );
  assert.deepEqual([node.acked, reasons(node), aborted], [["good"], [OVERDUE, OVERDUE], 1]);
});

test("a worker ends if too many handlers ignore their time limit", async (t) => {
  const node = await FakeQueue.start(t, ...Array<string>(200).fill("a"));
  await assert.rejects(node.worker({ timeLimitMs: 1 }).run(hang), /117 handlers are still running/);
});

test("a loop has the time limit too", async (t) => {
  const node = await FakeQueue.start(t, "a");
  for await (const record of node.worker({ timeLimitMs: 300, visibilityMs: 1_000 })) {
    await eventually(() => node.rejections.length > 0);
    record.ack();
    break;
  }
  assert.deepEqual([node.acked, reasons(node)], [[], [OVERDUE]]);
});

test("a failed write fails its job, unless the handler has asked for it", async (t) => {
  const node = await FakeQueue.start(t, "sent", "caught");
  // This node takes no writes.
  const producer = new Producer("next", { cluster: new Cluster({ endpoints: node.endpoint }) });
  const worker = node.worker();
  await worker.run(async ({ data }) => {
    await Promise.resolve();
    const written = producer.send({ partitionKey: "k", data });
    if (data.toString() === "caught") await assert.rejects(written);
    worker.stop();
  });
  await producer.close();
  assert.deepEqual([node.acked, node.rejections[0]?.receipts], [["caught"], ["sent"]]);
});

test("a call that a proxy resets is perhaps applied", () => {
  for (const reset of [
    { code: status.RESOURCE_EXHAUSTED, details: "Bandwidth exhausted or memory limit exceeded" },
    { code: status.PERMISSION_DENIED, details: "Protocol not secure enough" },
  ]) {
    assert.ok(fromStatus({ ...reset, metadata: new Metadata() }, "proxy").perhapsApplied);
  }
});
