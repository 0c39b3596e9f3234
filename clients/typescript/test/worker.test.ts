/** Workers against a running cluster. */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { type StreamRecord, TakenOverError, Worker, type WorkerOptions } from "../src/index.js";
import { DevCluster, eventually, WAIT_MS } from "./support/dev-cluster.js";

let cluster: DevCluster;
before(async () => {
  cluster = await DevCluster.start();
});
after(() => cluster.stop());

function worker(stream: string, options: WorkerOptions = {}): Worker {
  return new Worker(stream, "readers", {
    cluster: cluster.client(),
    member: "one",
    connectTimeoutMs: WAIT_MS,
    ...options,
  });
}

/** The next records, all acknowledged. */
async function read(stream: string, count: number): Promise<string[]> {
  const texts: string[] = [];
  const one = worker(stream);
  for await (const record of one) {
    texts.push(record.data.toString());
    if (texts.length === count) one.stop();
  }
  return texts;
}

test("records arrive in order, and a restarted worker goes on", async () => {
  const stream = await cluster.stream();
  const texts = Array.from({ length: 200 }, (_, number) => `record ${number}`);
  cluster.put(
    stream,
    texts.map((text) => `key:${text}`),
  );
  assert.deepEqual(await read(stream, 120), texts.slice(0, 120));
  assert.deepEqual(await read(stream, 80), texts.slice(120));
  const { shards } = await cluster.groups().describe(stream, "readers");
  assert.deepEqual(
    shards.map(({ state, recordsBehind }) => [state, recordsBehind]),
    [["free", 0]],
  );
});

test("`close` waits for the handlers of `run`", async () => {
  const stream = await cluster.stream();
  cluster.put(stream, ["key:a", "key:b"]);
  const one = worker(stream);
  let release = (): void => undefined;
  const released = new Promise<void>((resolve) => (release = resolve));
  let closing: Promise<void> | undefined;
  await one.run(async () => {
    closing = new Promise((resolve) => setImmediate(() => resolve(one.close())));
    setTimeout(release, 100);
    await released;
  });
  await closing;
  assert.deepEqual(await read(stream, 1), ["b"]);
});

test("a handler may close its worker", async () => {
  const stream = await cluster.stream();
  cluster.put(stream, ["key:a", "key:b"]);
  const one = worker(stream);
  await one.run(() => one.close());
  assert.deepEqual(await read(stream, 1), ["b"]);
});

test("a record has what was written", async () => {
  const stream = await cluster.stream();
  cluster.put(stream, ["customer 7:grüße"]);
  for await (const record of worker(stream)) {
    assert.deepEqual([record.partitionKey, record.data.toString(), record.shard], ["customer 7", "grüße", 0]);
    assert.equal(record.explicitHashKey, undefined);
    assert.ok(record.token > 0n);
    assert.ok(Math.abs(record.arrived.getTime() - Date.now()) < 60_000);
    break;
  }
});

test("a record whose loop body fails is delivered again", async () => {
  const stream = await cluster.stream();
  cluster.put(stream, ["key:a", "key:b", "key:c"]);
  await assert.rejects(async () => {
    for await (const record of worker(stream)) if (record.data.toString() === "b") throw new RangeError("no b");
  }, RangeError);
  assert.deepEqual(await read(stream, 2), ["b", "c"]);
});

test("a position moves only when all earlier records are acknowledged", async () => {
  const stream = await cluster.stream();
  cluster.put(stream, ["key:a", "key:b", "key:c"]);
  const records: StreamRecord[] = [];
  for await (const record of worker(stream, { autoAck: false })) {
    records.push(record);
    if (records.length < 3) continue;
    records[2]!.ack();
    records[0]!.ack();
    break;
  }
  assert.deepEqual(await read(stream, 2), ["b", "c"]);
});

test("workers share the stream, and each key stays in order while the stream is scaled", async () => {
  const stream = await cluster.stream(4);
  const keys = Array.from({ length: 40 }, (_, key) => `key ${key}`);
  const seen = new Map<string, number[]>(keys.map((key) => [key, []]));
  const handledBy = { one: 0, two: 0 };
  const handler = (member: "one" | "two") => async (record: StreamRecord) => {
    await sleep(1);
    seen.get(record.partitionKey)!.push(Number(record.data.toString()));
    handledBy[member] += 1;
  };
  const put = (from: number): void =>
    cluster.put(stream, Array.from({ length: 10 }, (_, number) => keys.map((key) => `${key}:${from + number}`)).flat());
  const count = (): number => [...seen.values()].reduce((sum, numbers) => sum + new Set(numbers).size, 0);

  const [one, two] = [worker(stream), worker(stream, { member: "two" })];
  const running = [one.run(handler("one"))];
  put(0);
  await eventually(() => count() === 400);
  running.push(two.run(handler("two"), { order: "key" }));
  const groups = cluster.groups();
  await eventually(async () => {
    const { members } = await groups.describe(stream, "readers");
    return members.length === 2 && members.every((member) => member.shards.length === 2);
  });
  // After the merges, one worker may briefly have both shards.
  put(10);
  await eventually(() => handledBy.two > 0);
  await cluster.streams().scale(stream, 2);
  put(20);
  await eventually(() => count() === 1200);
  one.stop();
  two.stop();
  await Promise.all(running);
  // On a busy machine a shard may be lost and come again; what counts is the first delivery.
  const expected = Array.from({ length: 30 }, (_, number) => number);
  for (const numbers of seen.values()) assert.deepEqual([...new Set(numbers)], expected);
});

test("a handler that fails ends the run, and its record is delivered again", async () => {
  const stream = await cluster.stream();
  cluster.put(stream, ["key:a", "key:b", "key:c"]);
  const handled: string[] = [];
  const running = worker(stream).run((record) => {
    const text = record.data.toString();
    if (text === "b") throw new RangeError("no b");
    handled.push(text);
  });
  await assert.rejects(running, RangeError);
  assert.deepEqual(handled, ["a"]);
  assert.deepEqual(await read(stream, 2), ["b", "c"]);
});

test("batches have the records of one shard in order", async () => {
  const stream = await cluster.stream();
  cluster.put(stream, ["key:a", "key:b", "key:c", "key:d", "key:e"]);
  const batches: string[][] = [];
  const stop = new AbortController();
  const one = worker(stream, { signal: stop.signal });
  await one.runBatches(
    (records) => {
      batches.push(records.map((record) => record.data.toString()));
      if (batches.flat().length === 5) stop.abort();
    },
    { maxRecords: 2 },
  );
  assert.ok(batches.every((batch) => batch.length <= 2));
  assert.deepEqual(batches.flat(), ["a", "b", "c", "d", "e"]);
  const { shards } = await cluster.groups().describe(stream, "readers");
  assert.equal(shards[0]?.recordsBehind, 0);
});

test("batches of one partition key each are handled at the same time", async () => {
  const stream = await cluster.stream();
  cluster.put(stream, ["a:1", "b:2", "a:3", "b:4"]);
  const batches: string[][] = [];
  const stop = new AbortController();
  let release = (): void => undefined;
  const both = new Promise<void>((resolve) => (release = resolve));
  await worker(stream, { signal: stop.signal }).runBatches(
    async (records) => {
      assert.equal(new Set(records.map((record) => record.partitionKey)).size, 1);
      batches.push(records.map((record) => record.data.toString()));
      // The first batch is only done when the other key has one too.
      if (batches.length === 2) release();
      await both;
      if (batches.flat().length === 4) stop.abort();
    },
    { order: "key" },
  );
  assert.deepEqual(batches.flat().sort(), ["1", "2", "3", "4"]);
});

test("with order by key, no record comes again after an orderly stop", async () => {
  const stream = await cluster.stream();
  cluster.put(stream, ["a:1", "a:2", "b:3", "c:4"]);
  const handled: string[] = [];
  const one = worker(stream);
  let release = (): void => undefined;
  const stopped = new Promise<void>((resolve) => (release = resolve));
  // The worker stops when `3` has overtaken `2`.
  const handle = async (record: StreamRecord): Promise<void> => {
    const text = record.data.toString();
    if (text === "1") await stopped;
    handled.push(text);
    if (text !== "3") return;
    one.stop();
    release();
  };
  await one.run(handle, { order: "key", concurrency: 2 });
  assert.deepEqual(handled, ["3", "1", "2"]);
  assert.deepEqual(await read(stream, 1), ["4"]);
});

test("a worker goes on where its group is moved to", async () => {
  const stream = await cluster.stream();
  cluster.put(stream, ["key:a", "key:b"]);
  const seen: string[] = [];
  for await (const record of worker(stream)) {
    seen.push(record.data.toString());
    if (seen.length === 2) await cluster.groups().seek(stream, "readers", "trim-horizon");
    if (seen.length === 4) break;
  }
  assert.deepEqual(seen, ["a", "b", "a", "b"]);
});

test("a second worker of the same name replaces the first", async () => {
  const stream = await cluster.stream();
  cluster.put(stream, ["key:a"]);
  const old = worker(stream).run(() => undefined);
  const stopped = assert.rejects(old, (error) => {
    assert.ok(error instanceof TakenOverError);
    assert.match(error.message, /give each worker its own name/);
    assert.ok(error.requestId);
    return true;
  });
  await eventually(async () => {
    const { members } = await cluster.groups().describe(stream, "readers");
    return members.some((member) => member.state === "working");
  });
  const other = worker(stream);
  const working = other.run(() => undefined);
  await stopped;
  other.stop();
  await working;
});

test("the log says what a worker without a shard waits for", async () => {
  const stream = await cluster.stream();
  const lines: string[] = [];
  const [one, two] = ["one", "two"].map((member) =>
    worker(stream, { member, cluster: cluster.client({ log: (line) => lines.push(line) }) }),
  ) as [Worker, Worker];
  const running = [one.run(() => undefined)];
  await eventually(async () => (await cluster.groups().describe(stream, "readers")).members.length === 1);
  running.push(two.run(() => undefined));
  await eventually(() => lines.length > 0);
  const reasons = "shard 0: read by `one`; there are more workers than shards";
  assert.deepEqual(lines, [`the worker \`two\` is waiting for a shard of \`${stream}\`: ${reasons}`]);
  one.stop();
  two.stop();
  await Promise.all(running);
});

test("a record is acknowledged when all that its handler has begun is done", async () => {
  const stream = await cluster.stream();
  cluster.put(stream, ["key:a", "key:b"]);
  // Database libraries have such queries: nothing is sent before `then`.
  const query = (done: () => void): PromiseLike<void> => ({
    then: (resolve) => sleep(50).then(done).then(resolve),
  });
  const saved: string[] = [];
  const save = (record: StreamRecord): PromiseLike<void> => query(() => saved.push(record.data.toString()));
  const one = worker(stream);
  await one.run((record) => {
    if (record.data.toString() === "b") one.stop();
    return save(record);
  });
  assert.deepEqual(saved, ["a", "b"]);

  await cluster.groups().seek(stream, "readers", "trim-horizon");
  const two = worker(stream);
  await assert.rejects(
    two.runBatches((records) =>
      records.map((record) => save(record).then(() => Promise.reject(new RangeError("full")))),
    ),
    RangeError,
  );
  assert.deepEqual(saved, ["a", "b", "a", "b"]);
  assert.deepEqual(await read(stream, 2), ["a", "b"]);
});

test("a handler whose result would never begin its work is refused, and its record comes again", async () => {
  const stream = await cluster.stream();
  cluster.put(stream, ["key:a"]);
  const cases: [RegExp, (record: StreamRecord) => unknown][] = [
    [
      /a generator that is never run/,
      function* () {
        yield;
      },
    ],
    [
      /a generator/,
      async function* () {
        yield await Promise.resolve(1);
      },
    ],
    [/a function that is never called/, () => () => undefined],
    [/an observable.*lastValueFrom/, () => ({ subscribe: () => undefined, pipe: () => undefined })],
  ];
  for (const [text, handle] of cases) {
    await assert.rejects(worker(stream).run(handle), { name: "InvalidRequestError", message: text });
  }
  assert.deepEqual(await read(stream, 1), ["a"]);
});

test("a handler that evidently continues in a callback is refused, and its record comes again", async () => {
  const stream = await cluster.stream();
  cluster.put(stream, ["key:a"]);
  const cases: [RegExp, (input: unknown) => unknown][] = [
    [/expects the callback `done`/, (_, done?: () => void) => void setImmediate(() => done?.())],
    [/returned a timer/, () => setTimeout(() => undefined)],
    [/returned a child process/, () => execFile("true", () => undefined)],
  ];
  for (const [message, handle] of cases) {
    await assert.rejects(worker(stream).run(handle), { name: "InvalidRequestError", message });
    await assert.rejects(worker(stream).runBatches(handle), { name: "InvalidRequestError", message });
  }
  assert.deepEqual(await read(stream, 1), ["a"]);
});

test("a handler may have optional parameters, and may use callbacks if it acknowledges by itself", async () => {
  const stream = await cluster.stream();
  cluster.put(stream, ["key:a", "key:b", "key:c"]);
  const plain = worker(stream);
  await plain.run((_, options?: object) => options ?? plain.stop());
  const promising = worker(stream);
  await promising.run((_, callback?: () => void) => callback ?? Promise.resolve().then(() => promising.stop()));
  const manual = worker(stream, { autoAck: false });
  await manual.run((record) =>
    setImmediate(() => {
      record.ack();
      manual.stop();
    }),
  );
});
