/** Roles and quotas. tests/clients/conformance/roles.py tests them with a real node. */

import assert from "node:assert/strict";
import { devNull } from "node:os";
import { test } from "node:test";

import { Cluster } from "../src/index.js";
import { FakeQueue } from "./support/fake-queue.js";

test("mistakes in the settings of a role are named", () => {
  assert.throws(() => new Cluster({ role: "app" }), /needs a token/);
  assert.throws(() => new Cluster({ tokenFile: "missing" }), /cannot read the token/);
  assert.throws(() => new Cluster({ tokenFile: devNull }), /is empty/);
  assert.throws(() => new Cluster({ tokenFile: devNull, credentials: { id: "i", secret: "s" } }), /a key or a token/);
});

test("a throttled call waits as long as the node asks", async (t) => {
  const node = await FakeQueue.start(t, "a");
  node.failures.receive = ["THROTTLED for 1500"];
  const worker = node.worker();
  const began = performance.now();
  await worker.run(() => worker.stop());
  assert.ok(performance.now() - began >= 1_500);
});
