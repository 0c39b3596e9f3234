/** Programs that end without closing their workers and producers. */

import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { after, before, beforeEach, test } from "node:test";

import { eventually } from "./support/dev-cluster.js";
import { FakeGroup, FakeLog, FakeNode } from "./support/fake-node.js";
import { FakeQueue } from "./support/fake-queue.js";

let group: FakeGroup;
let log: FakeLog;
let node: FakeNode;
before(async () => {
  [group, log] = [await new FakeGroup().start(), new FakeLog()];
  node = await new FakeNode(log).start();
});
beforeEach(() => {
  group.left = 0;
  group.joins.length = log.records.length = 0;
});
after(() => {
  group.stop();
  node.stop();
});

/** Runs a program that has the library as `thalweg`. */
function run(
  endpoint: string,
  code: string,
): { program: ChildProcess; output: Promise<string>; ended: Promise<unknown> } {
  const library = JSON.stringify(require.resolve("../src/index.js"));
  const program = spawn(process.execPath, ["-e", `const thalweg = require(${library}); ${code}`], {
    env: { THALWEG_ENDPOINT: endpoint },
    timeout: 60_000,
    stdio: ["ignore", "pipe", "pipe"],
  });
  const output = Promise.all([text(program.stdout), text(program.stderr)]).then((parts) => parts.join(""));
  return { program, output, ended: once(program, "exit") };
}

const WORKER = 'new thalweg.Worker("orders", "billing").run(() => undefined).then(() => console.log("after run"));';

test("a signal ends a program that does not listen for it, after its worker has left the group", async () => {
  for (const signal of ["SIGINT", "SIGTERM", "SIGUSR2"] as const) {
    const { program, output, ended } = run(group.endpoint, WORKER);
    await eventually(() => group.joins.length === 1);
    program.kill(signal);
    assert.deepEqual(await ended, [null, signal]);
    // What follows the worker must not take the signal for the end of the work.
    assert.equal(await output, "");
    assert.deepEqual([group.left, group.joins.splice(0).length], [1, 1]);
    group.left = 0;
  }
});

test("with `exitOnSignal: false`, the code after the worker runs, and a second signal ends the program", async (t) => {
  const { program, output, ended } = run(
    group.endpoint,
    `new thalweg.Worker("orders", "billing", { exitOnSignal: false })
      .runBatches(() => undefined).then(() => setTimeout(() => console.log("cleaned up"), 100));`,
  );
  await eventually(() => group.joins.length === 1);
  program.kill("SIGTERM");
  assert.deepEqual([await ended, await output, group.left], [[0, null], "cleaned up\n", 1]);

  const hanging = run(
    (await FakeQueue.start(t, "a")).endpoint,
    `new thalweg.Worker("orders", "mail", { queue: true, exitOnSignal: false })
      .run(() => new Promise(() => setInterval(() => process.kill(process.pid, "SIGINT"), 100)));`,
  );
  assert.deepEqual(await hanging.ended, [null, "SIGINT"]);
});

test("a program that listens for a signal keeps it, and its worker leaves the group too", async () => {
  for (const register of ["once", "on"]) {
    const listener = `process.${register}("SIGTERM", () => console.log("listener"));`;
    const { program, output, ended } = run(group.endpoint, listener + WORKER);
    await eventually(() => group.joins.length === 1);
    program.kill("SIGTERM");
    assert.deepEqual(await ended, [0, null]);
    assert.equal(await output, "listener\nafter run\n");
    assert.deepEqual([group.left, group.joins.splice(0).length], [1, 1]);
    group.left = 0;
  }
});

test("a worker leaves its group when the program ends itself by the signal, as NestJS does after its hooks", async () => {
  const listener = `const listener = () => {
    setTimeout(() => {
      process.removeListener("SIGTERM", listener);
      process.kill(process.pid, "SIGTERM");
    }, 5);
  };
  process.on("SIGTERM", listener);
  setInterval(() => undefined, 1_000);`;
  const { program, ended } = run(group.endpoint, listener + WORKER);
  await eventually(() => group.joins.length === 1);
  program.kill("SIGTERM");
  assert.deepEqual(await ended, [null, "SIGTERM"]);
  assert.equal(group.left, 1);
});

test("a listener that ends the program only if there is no other does so", async () => {
  const listener = `process.on("SIGTERM", () => {
    if (process.listeners("SIGTERM").length === 1) process.exit(7);
  });
  setInterval(() => undefined, 1_000);`;
  const { program, ended } = run(group.endpoint, listener + WORKER);
  await eventually(() => group.joins.length === 1);
  program.kill("SIGTERM");
  assert.deepEqual(await ended, [7, null]);
});

test("a signal lets a long job finish, and the log says what the worker waits for", async (t) => {
  const queue = await FakeQueue.start(t, "a");
  const { output, ended } = run(
    queue.endpoint,
    `new thalweg.Worker("orders", "mail", { queue: true }).run(() => {
      process.kill(process.pid, "SIGTERM");
      return new Promise((resolve) => setTimeout(resolve, 9_000));
    });`,
  );
  assert.deepEqual(await ended, [null, "SIGTERM"]);
  assert.match(await output, /will stop when its handlers have returned/);
  assert.deepEqual(queue.acked, ["a"]);
});

const PRODUCER = `const producer = new thalweg.Producer("orders");
for (const data of ["a", "b"]) void producer.send({ partitionKey: "key", data });`;

test("a program that ends without `close` writes its records", async () => {
  const { output, ended } = run(node.endpoint, PRODUCER);
  assert.deepEqual(await ended, [0, null]);
  assert.equal(await output, "");
  assert.deepEqual(
    log.records.map((record) => record.text),
    ["a", "b"],
  );
});

test("a program that ends at once says how many records have no result", async () => {
  for (const end of ["process.exit(1);", 'throw new Error("a defect");']) {
    const { output, ended } = run(node.endpoint, PRODUCER + end);
    assert.deepEqual(await ended, [1, null]);
    assert.match(await output, /exited before 2 records of stream `orders` had a result.*`await producer.close\(\)`/);
  }
});
