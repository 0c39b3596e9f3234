/** A busy producer. Conformance scenarios cover busy workers and readers. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { Producer } from "../src/index.js";
import { DevCluster, WAIT_MS } from "./support/dev-cluster.js";

test("records are written while the program computes the next ones", async (context) => {
  const cluster = await DevCluster.start("--nodes", "1");
  context.after(() => cluster.stop());
  const producer = new Producer(await cluster.stream(), { cluster: cluster.client(), timeoutMs: WAIT_MS });
  for (let sent = 0; sent < 400 && producer.stats().records === 0; sent += 1) {
    const until = performance.now() + 50;
    while (performance.now() < until);
    await producer.ready();
    void producer.send({ partitionKey: "key", data: "computed" });
  }
  const { records } = producer.stats();
  await producer.close();
  assert.notEqual(records, 0);
});
