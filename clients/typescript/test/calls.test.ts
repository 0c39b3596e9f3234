/** Calls with one answer, to nodes that fail as tests want them to. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { Cluster, Groups, InUseError, Streams, ThalwegError } from "../src/index.js";
import { WAIT_MS } from "./support/dev-cluster.js";
import { OLD_NODE, RefusingNode } from "./support/fake-node.js";

/** Makes a change. The node fails each attempt for the next of the reasons. */
async function change(make: (streams: Streams) => Promise<void>, ...reasons: string[]): Promise<void> {
  await withCluster((cluster) => make(new Streams({ cluster, timeoutMs: WAIT_MS })), reasons);
}

/** Returns the time between the attempts. */
async function withCluster(
  make: (cluster: Cluster) => Promise<unknown>,
  reasons: string[],
  created = 0,
): Promise<number[]> {
  const node = await new RefusingNode(reasons).start();
  node.created = created;
  const cluster = new Cluster({ endpoints: node.endpoint, log: () => undefined });
  await make(cluster).finally(() => node.stop());
  return node.attempts.slice(1).map((time, place) => time - node.attempts[place]!);
}

test("a change whose answer was lost is not reported as refused", async () => {
  await change((streams) => streams.delete("orders"), "", "STREAM_NOT_FOUND");
  const scale = (...reasons: string[]) => change((streams) => streams.scale("orders", 2), ...reasons);
  await assert.rejects(scale("", "LIMIT_EXCEEDED"), (error: ThalwegError) => {
    assert.equal(error.reason, "LIMIT_EXCEEDED");
    return error.perhapsApplied;
  });
  await assert.rejects(scale("IN_USE"), (error: ThalwegError) => {
    assert.ok(error instanceof InUseError);
    return !error.perhapsApplied;
  });
});

test("a seek is not repeated after an unknown outcome", async () => {
  const seek = (cluster: Cluster): Promise<unknown> =>
    new Groups({ cluster, timeoutMs: WAIT_MS }).seek("orders", "billing", "latest");
  const reasons = ["", "IN_USE"];
  await assert.rejects(withCluster(seek, reasons), { name: "UnavailableError", perhapsApplied: true });
  assert.deepEqual(reasons, ["IN_USE"]);
  await assert.rejects(withCluster(seek, ["UNAVAILABLE", "IN_USE"]), { name: "InUseError", perhapsApplied: false });
});

test("the pauses between attempts grow", async () => {
  const remove = (cluster: Cluster): Promise<void> => new Streams({ cluster, timeoutMs: WAIT_MS }).delete("orders");
  const pauses = await withCluster(remove, ["", "", "", "", "STREAM_NOT_FOUND"]);
  assert.equal(pauses.length, 4);
  // Timers may be a little early.
  assert.ok(
    pauses.every((pause, place) => pause > 50 * 2 ** place - 5),
    String(pauses),
  );
});

test("a stream that is older than the call was not created by it", async () => {
  const create = (cluster: Cluster): Promise<unknown> => new Streams({ cluster, timeoutMs: WAIT_MS }).create("orders");
  await withCluster(create, ["", "ALREADY_EXISTS"], Date.now());
  const old = withCluster(create, ["", "ALREADY_EXISTS"], Date.now() - 3_600_000);
  await assert.rejects(old, { name: "AlreadyExistsError", perhapsApplied: false });
});

test("a creation stays perhaps applied if the stream cannot be described", async () => {
  const create = (cluster: Cluster): Promise<unknown> => new Streams({ cluster, timeoutMs: WAIT_MS }).create("orders");
  const failed = withCluster(create, ["", "ALREADY_EXISTS", "IN_USE"]);
  await assert.rejects(failed, { name: "InUseError", perhapsApplied: true });
});

test("a call that a node does not know yet is made at another one, and reported if none knows it", async () => {
  const scale = (cluster: Cluster): Promise<void> => new Streams({ cluster, timeoutMs: WAIT_MS }).scale("orders", 2);
  await assert.rejects(withCluster(scale, [OLD_NODE, "IN_USE"]), InUseError);
  const all = withCluster(scale, Array<string>(99).fill(OLD_NODE));
  await assert.rejects(all, { name: "InvalidRequestError", message: /upgrade it/ });
});

test("earlier attempts do not use up the grace for outdated nodes", async () => {
  // The pauses after five attempts add up to more than the grace.
  const reasons = [...Array<string>(5).fill("UNAVAILABLE"), "STREAM_NOT_FOUND", "IN_USE"];
  const scaled = change((streams) => streams.scale("orders", 2), ...reasons);
  await assert.rejects(scaled, InUseError);
});
