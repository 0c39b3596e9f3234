/** Batch handlers of queues: only a job that fails alone becomes a dead letter. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { type StreamRecord, Worker } from "../src/index.js";
import { BatchLimit } from "../src/queue/batch-limit.js";
import { DevCluster, WAIT_MS } from "./support/dev-cluster.js";
import { FakeQueue } from "./support/fake-queue.js";

test("the jobs of a batch that keeps failing are tried alone", async (t) => {
  const dev = await DevCluster.start("--nodes", "1");
  t.after(() => dev.stop());
  const stream = await dev.stream();
  dev.put(stream, Array<string>(12).fill("k:job"));
  const worker = new Worker(stream, stream, { queue: true, cluster: dev.client(), connectTimeoutMs: WAIT_MS });
  const done: (readonly StreamRecord[])[] = [];
  await worker.runBatches((records) => {
    if (records[0]!.receiveCount < 3) throw new Error("one of them is bad");
    done.push(records);
    if (done.flat().length === 12) worker.stop();
  });
  assert.equal(done.length, 12);
});

test("after a timeout, batches stay small until calls are quick again", async (t) => {
  const node = await FakeQueue.start(t, ...Array<string>(99).fill("job"));
  const worker = node.worker({ timeLimitMs: 3_000 });
  const sizes: number[] = [];
  const handle = async (records: readonly StreamRecord[]): Promise<void> => {
    sizes.push(records.length);
    if (sizes.length === 1) await once(records[0]!.signal, "abort");
    else if (sizes.length === 2) await sleep(1_100);
    else if (records.length === 8) worker.stop();
  };
  await worker.runBatches(handle, { maxRecords: 8, concurrency: 1 });
  assert.deepEqual(sizes.slice(0, 3), [8, 2, 2]);
});

test("a slow handler is tried with a larger batch once per hour", () => {
  const limit = new BatchLimit();
  limit.timedOut(8, 600_000);
  const sizes = [69, 70, 129, 130].map((minute) => {
    limit.succeeded(limit.records, 2_000, 3_000, minute * 60_000);
    return limit.records;
  });
  assert.deepEqual(sizes, [2, 4, 4, 8]);
});
