/** Reading without a consumer group, with a cluster and with nodes that fail as a test wants. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import {
  Cluster,
  InvalidRequestError,
  read,
  type Reader,
  type ReadOptions,
  type ReadRecord,
  UnavailableError,
} from "../src/index.js";
import { DevCluster, eventually, WAIT_MS } from "./support/dev-cluster.js";
import { FollowedNode } from "./support/fake-node.js";

const nodes: FollowedNode[] = [];
after(() => nodes.forEach((node) => node.stop()));

async function nodeWith(...args: ConstructorParameters<typeof FollowedNode>): Promise<FollowedNode> {
  const node = await new FollowedNode(...args).start();
  nodes.push(node);
  return node;
}

function readAt(endpoints: string | string[], options: ReadOptions = {}): Reader {
  return read("orders", { cluster: new Cluster({ endpoints, log: () => undefined }), ...options });
}

async function texts(records: AsyncIterable<ReadRecord>): Promise<string[]> {
  const found = [];
  for await (const record of records) found.push(record.data.toString());
  return found;
}

test("a cluster returns the last records, those of a time, and new ones through a split", async () => {
  const cluster = await DevCluster.start();
  try {
    const [stream, options] = [await cluster.stream(2), { cluster: cluster.client(), timeoutMs: WAIT_MS }];
    const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, n) => from + n);
    const put = (numbers: number[]): void =>
      cluster.put(
        stream,
        numbers.map((number) => `key ${number % 10}:${number}`),
      );
    const numbers = async (more: ReadOptions): Promise<number[]> =>
      (await texts(read(stream, { ...options, ...more }))).map(Number).sort((one, other) => one - other);
    assert.deepEqual(await numbers({ last: 5 }), []);
    put(range(0, 100));
    let newest = 0;
    for await (const { arrived } of read(stream, options)) newest = Math.max(newest, arrived.getTime());
    const between = new Date(newest + 1);
    await eventually(() => new Date() > between);
    put(range(100, 200));
    assert.deepEqual(await numbers({}), range(0, 200));
    assert.deepEqual(await numbers({ end: between }), range(0, 100));
    assert.deepEqual(await numbers({ start: between }), range(100, 200));
    assert.deepEqual(await numbers({ last: 100 }), range(100, 200));
    const records = read(stream, { ...options, follow: true });
    await records.ready();
    put(range(200, 300));
    await cluster.streams().scale(stream, 3);
    await eventually(async () => (await cluster.streams().describe(stream)).state === "active");
    put(range(300, 400));
    const found: number[] = [];
    for await (const { data } of records) if (found.push(Number(data)) === 200) break;
    assert.deepEqual(
      found.sort((one, other) => one - other),
      range(200, 400),
    );
  } finally {
    await cluster.stop();
  }
});

test("a read that breaks goes on where it was, and ends where it would have", async () => {
  const shards = [0, 1].map((shard) => Array.from({ length: 20 }, (_, number) => `${shard}-${number}`));
  const node = await nodeWith(shards, [1, 0, 7, 1, 20]);
  const records = readAt(node.endpoint);
  assert.deepEqual(await texts(records), shards.flat());
  assert.deepEqual(await texts(records), []);
  assert.equal(node.requests.length, 6);
  for (const request of node.requests.slice(2)) {
    assert.equal(request.streamId, 7n);
    assert.deepEqual(
      request.end?.positions.map((end) => end.nextIndex),
      [20n, 20n],
    );
  }
});

test("a reader that follows gets what is written after `ready`, also when calls break", async () => {
  const node = await nodeWith([["old"]], [3, 2]);
  const records = readAt(node.endpoint, { follow: true });
  await records.ready();
  node.shards[0]!.push("a", "b", "c", "d");
  const found: string[] = [];
  for await (const record of records) {
    found.push(record.data.toString());
    if (found.length === 4) break;
  }
  assert.deepEqual(found, ["a", "b", "c", "d"]);
  await eventually(() => node.openCalls === 0);
});

test("`close` and a signal end a loop that waits, and the call", async () => {
  const node = await nodeWith([[]]);
  const controller = new AbortController();
  const ways: [(records: Reader) => unknown, ReadOptions][] = [
    [(records) => records.close(), {}],
    [(records) => records.return(), {}],
    [() => controller.abort(), { signal: controller.signal }],
  ];
  for (const [end, options] of ways) {
    const records = readAt(node.endpoint, { follow: true, ...options });
    const reading = texts(records);
    await records.ready();
    await end(records);
    assert.deepEqual(await reading, []);
    await eventually(() => node.openCalls === 0);
  }
  assert.deepEqual(await texts(readAt(node.endpoint, { follow: true, signal: controller.signal })), []);
});

test("a signal that ends a read before its end is thrown, because records are missing", async () => {
  const node = await nodeWith([["a", "b", "c"]]);
  const controller = new AbortController();
  const reason = new Error("too slow");
  const records = readAt(node.endpoint, { signal: controller.signal });
  await records.next();
  controller.abort(reason);
  await assert.rejects(texts(records), reason);
  await assert.rejects(texts(readAt(node.endpoint, { signal: controller.signal })), reason);
});

test("a slow reader stops the node", async () => {
  const node = await nodeWith([Array.from({ length: 200 }, () => "x".repeat(100_000))]);
  const records = readAt(node.endpoint);
  await records.next();
  for (let sent = -1; sent !== node.sent;) {
    sent = node.sent;
    await sleep(300);
  }
  assert.ok(node.sent < 50, String(node.sent));
  assert.equal((await texts(records)).length, 199);
});

test("a node that cannot end a read has to be upgraded", async () => {
  const [old, node] = [await nodeWith([["a"]], [], true), await nodeWith([["a"]])];
  await assert.rejects(
    texts(readAt(old.endpoint)),
    (error) => error instanceof InvalidRequestError && error.message.includes("upgrade it"),
  );
  for (let time = 0; time < 5; time += 1) {
    assert.deepEqual(await texts(readAt([old.endpoint, node.endpoint])), ["a"]);
  }
});

test("a read fails if no node answers in time, and a node that hangs leaves time for the next one", async () => {
  const sockets: Socket[] = [];
  const hanging = createServer((socket) => sockets.push(socket)).listen(0, "127.0.0.1");
  await once(hanging, "listening");
  const address = `127.0.0.1:${(hanging.address() as AddressInfo).port}`;
  try {
    for (const follow of [false, true]) {
      const failed = readAt(address, { follow, timeoutMs: 500 });
      await assert.rejects(
        failed.next(),
        (error) => error instanceof UnavailableError && /within 0.5 s/.test(error.message) && !error.perhapsApplied,
      );
    }
    const node = await nodeWith([["a"]]);
    for (let time = 0; time < 4; time += 1) {
      assert.deepEqual(await texts(readAt([address, node.endpoint], { timeoutMs: 4_000 })), ["a"]);
    }
  } finally {
    hanging.close();
    for (const socket of sockets) socket.destroy();
  }
});

test("a node may take its time to find the first record, but not the next ones", async () => {
  const node = await nodeWith([["a"]]);
  node.delays = [1_500, 0, 0, 600_000];
  assert.deepEqual(await texts(readAt(node.endpoint, { timeoutMs: 1_000 })), ["a"]);
  await assert.rejects(texts(readAt(node.endpoint, { timeoutMs: 1_000 })), /did not answer in time/);
});

test("options that make no sense are refused at once", () => {
  const [now, earlier] = [new Date(), new Date(Date.now() - 1_000)];
  const cases: [RegExp, object][] = [
    [/use only one of them/, { start: now, last: 5 }],
    [/cannot be combined with `end`/, { end: now, follow: true }],
    [/`last` is 0, but must be 1 to 100,000: use `start`/, { last: 0 }],
    [/`last` is 100001/, { last: 100_001 }],
    [/swap them/, { start: now, end: earlier }],
    [/`start` must be a valid `Date`, but is "latest"/, { start: "latest" }],
    [/`end` must be a valid `Date`/, { end: new Date("yesterday") }],
    [/`timeoutMs` must be above 0/, { timeoutMs: 0 }],
    [/no option `lasts`/, { lasts: 5 }],
  ];
  for (const [text, options] of cases) {
    assert.throws(
      () => read("orders", options),
      (error) => error instanceof InvalidRequestError && text.test(error.message),
    );
  }
});

test("the request has what was asked for", async () => {
  const node = await nodeWith([["a"]]);
  const [start, end] = [new Date(1_700_000_000_001), new Date(1_700_000_000_002)];
  await texts(readAt(node.endpoint, { start, end, shard: 0, wholeRecords: true }));
  const following = readAt(node.endpoint, { last: 5, follow: true });
  await following.ready();
  following.close();
  const [range, last] = node.requests;
  assert.deepEqual(range?.start?.at, { $case: "atTimestampMs", value: 1_700_000_000_001n });
  assert.deepEqual(range.end?.at, { $case: "atTimestampMs", value: 1_700_000_000_002n });
  assert.deepEqual([range.shard, range.wholeRecords, range.last], [0, true, 0]);
  assert.deepEqual([last?.last, last?.start?.at?.$case, last?.end], [5, "latest", undefined]);
});
