/** Producers against nodes that fail as tests want them to. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type Socket } from "node:net";
import { afterEach, beforeEach, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { status } from "@grpc/grpc-js";

import {
  AuthenticationError,
  Cluster,
  InvalidRequestError,
  Producer,
  type ProducerOptions,
  StreamNotFoundError,
  ThalwegError,
  UnavailableError,
} from "../src/index.js";
import { Error_Reason } from "../src/proto/thalweg/v1/error.js";
import { eventually, refusingAddress, WAIT_MS } from "./support/dev-cluster.js";
import { FakeLog, FakeNode, refusal, REQUEST_ID } from "./support/fake-node.js";

let log: FakeLog;
let node: FakeNode;
let other: FakeNode;
let producers: Producer[];
beforeEach(async () => {
  [log, producers] = [new FakeLog(), []];
  [node, other] = [await new FakeNode(log).start(), await new FakeNode(log).start()];
});
afterEach(async () => {
  await Promise.all(producers.map((producer) => producer.close()));
  node.stop();
  other.stop();
});

function producer(options: ProducerOptions = {}, endpoints = [node.endpoint]): Producer {
  const made = new Producer("orders", { cluster: new Cluster({ endpoints, log: () => undefined }), ...options });
  producers.push(made);
  return made;
}

const record = (number: number, key = "key"): { partitionKey: string; data: string } => ({
  partitionKey: key,
  data: String(number),
});
const numbers = (count: number): number[] => Array.from({ length: count }, (_, number) => number);

test("each record gets its own result, and records of one moment leave together", async () => {
  const one = producer({ timeoutMs: 60_000 });
  const written = await Promise.all(numbers(5_000).map((number) => one.send(record(number))));
  assert.deepEqual(
    written.map(({ sequenceNumber }) => Number(sequenceNumber)),
    numbers(5_000).map((number) => number + 1),
  );
  assert.deepEqual(
    node.requests.map((request) => request.records.length),
    // 320,000 bytes are admitted before the first answer, and each record counts 203 bytes plus its digits.
    [1_551, 2_000, 1_449],
    "the first request is smaller",
  );
  assert.ok(node.requests.every((request) => !request.isRetry && request.timeoutMs > 25_000));
});

test("a function `log` that fails stops nothing", async () => {
  const log = (): void => {
    throw new Error("no disk");
  };
  const one = producer({ cluster: new Cluster({ endpoints: node.endpoint, log }) });
  await one.send(record(0));
  node.answer = (_, next, call) => {
    node.answer = (_, next) => next();
    call.emit("error", { code: status.UNAVAILABLE });
    return next();
  };
  const warned = once(process, "warning");
  await one.send(record(1));
  assert.match(String(await warned), /`log` of the cluster has failed: no disk/);
});

test("while requests are unanswered, records gather", async () => {
  let release = (): void => undefined;
  const released = new Promise<void>((resolve) => (release = resolve));
  const one = producer();
  await one.send(record(0));
  node.answer = async (_, next) => {
    await released;
    return next();
  };
  const sent = [];
  for (const number of numbers(100)) {
    sent.push(one.send(record(number)));
    await sleep(0);
  }
  await eventually(() => node.requests.length === 9);
  release();
  await Promise.all(sent);
  assert.equal(node.requests.length, 10);
  assert.deepEqual(
    log.records.map(({ text }) => Number(text)),
    [0, ...numbers(100)],
  );
});

test("few requests follow one that is unanswered, so that the cluster still knows it when it is repeated", async () => {
  let isStuck = true;
  node.answer = (request, next) => (request.number === 2n && isStuck ? undefined : next());
  const one = producer();
  await one.send(record(0));
  const sent = [];
  for (const number of numbers(40)) {
    sent.push(one.send(record(number)));
    await sleep(1);
  }
  assert.ok(node.requests.length > 2);
  assert.ok(node.requests.every((request) => request.number < 2n + 16n));
  isStuck = false;
  node.breakCalls();
  await Promise.all(sent);
});

test("a large record travels alone, and others by bytes", async () => {
  const one = producer({ timeoutMs: 60_000 });
  const data = (mib: number): { partitionKey: string; data: Buffer } => ({
    partitionKey: "key",
    data: Buffer.alloc(mib * 1024 * 1024),
  });
  await Promise.all([1, 1, 1, 9, 1].map((mib) => one.send(data(mib))));
  assert.deepEqual(
    node.requests.map((request) => request.records.length),
    [1, 2, 1, 1],
    "the first request is smaller",
  );
});

test("after broken calls nothing is missing, written twice or out of order", async () => {
  let answers = 0;
  const answer: FakeNode["answer"] = (_, next) => {
    answers += 1;
    // The request is written, and its answer is lost.
    if (answers % 7 === 0) {
      next();
      node.breakCalls();
      other.breakCalls();
      return undefined;
    }
    return next();
  };
  node.answer = other.answer = answer;
  const one = producer({}, [node.endpoint, other.endpoint]);
  const sent = [];
  for (const number of numbers(60)) {
    sent.push(one.send(record(number)));
    await sleep(2);
  }
  const results = await Promise.all(sent);
  assert.deepEqual(
    log.records.map(({ text }) => Number(text)),
    numbers(60),
  );
  assert.deepEqual(
    results.map(({ sequenceNumber }) => Number(sequenceNumber)),
    numbers(60).map((number) => number + 1),
  );
  assert.ok([...node.requests, ...other.requests].some((request) => request.isRetry));
  assert.ok(node.requests.length > 0 && other.requests.length > 0);
});

test("a record that was never sent fails in time as not applied, and names the node", async () => {
  const { address, release } = await refusingAddress();
  const began = Date.now();
  await assert.rejects(producer({ timeoutMs: 5_000 }, [address]).send(record(1)), (error: ThalwegError) => {
    assert.ok(error instanceof UnavailableError);
    assert.equal(error.perhapsApplied, false);
    assert.match(error.message, new RegExp(`within 5 s \\(${address}\\).*ECONNREFUSED.*THALWEG_ENDPOINT`, "s"));
    return true;
  });
  assert.ok(Date.now() - began < WAIT_MS);
  release();
});

test("a record without an answer fails in time as perhaps applied, and later ones go to another node", async () => {
  node.answer = other.answer = () => undefined;
  const one = producer({ timeoutMs: 5_000 }, [node.endpoint, other.endpoint]);
  await assert.rejects(one.send(record(1)), { name: "UnavailableError", reason: "TIMEOUT", perhapsApplied: true });
  node.answer = other.answer = (_, next) => next();
  assert.equal((await one.send(record(2))).shard, 0);
  assert.ok(node.requests.length > 0 && other.requests.length > 0);
});

test("records wait for a node that starts again", async () => {
  const attempts: string[] = [];
  const cluster = new Cluster({ endpoints: node.endpoint, log: (line) => attempts.push(line) });
  const one = producer({ cluster, timeoutMs: 20_000 });
  await one.send(record(0));
  node.stop();
  const sent = numbers(3).map((number) => one.send(record(number)));
  await eventually(() => attempts.length >= 5);
  const port = Number(node.endpoint.split(":")[1]);
  node = await new FakeNode(log).start(port);
  await Promise.all(sent);
  assert.equal(log.records.length, 4);
});

test("a node that leaves requests without an answer does not keep the records", async () => {
  node.answer = () => undefined;
  const one = producer({ timeoutMs: 15_000 }, [node.endpoint, other.endpoint]);
  await Promise.all(numbers(3).map((number) => one.send(record(number))));
  assert.equal(log.records.length, 3);
});

test("a node that is cut off and gives up on all records is left", async () => {
  // The first node that gets a request is the one.
  let cutOff: FakeNode | undefined;
  for (const one of [node, other]) {
    one.answer = (request, next) => {
      cutOff ??= one;
      if (one !== cutOff) return next();
      const failure = { reason: Error_Reason.UNAVAILABLE, message: "the shard has no leader", perhapsApplied: false };
      const results = request.records.map(() => ({ shard: 0, sequenceNumber: "", failure }));
      return {
        number: request.number,
        results,
        refused: undefined,
        advised: undefined,
        heartbeat: undefined,
        stalled: [],
        keepsHeaders: true,
        keepsKafkaFields: true,
      };
    };
  }
  const one = producer({ timeoutMs: 6_000 }, [node.endpoint, other.endpoint]);
  await eventually(() =>
    one.send(record(1)).then(
      () => true,
      () => false,
    ),
  );
});

test("a producer is closed while it connects", async () => {
  const sockets: Socket[] = [];
  const silent = createServer((socket) => sockets.push(socket)).listen(0, "127.0.0.1");
  await once(silent, "listening");
  const { port } = silent.address() as { port: number };
  const one = producer({ timeoutMs: 100 }, [`127.0.0.1:${port}`]);
  await assert.rejects(one.send(record(1)), { name: "UnavailableError", perhapsApplied: false });
  await one.close();
  for (const socket of sockets) socket.destroy();
  silent.close();
});

test("a node that accepts connections and says nothing does not keep the records", async () => {
  const sockets: Socket[] = [];
  const silent = createServer((socket) => sockets.push(socket)).listen(0, "127.0.0.1");
  await once(silent, "listening");
  const { port } = silent.address() as { port: number };
  // The first node is drawn: with each producer the silent one may be it.
  const endpoints = [`127.0.0.1:${port}`, node.endpoint];
  await Promise.all(numbers(6).map((number) => producer({}, endpoints).send(record(number))));
  assert.equal(log.records.length, 6);
  for (const socket of sockets) socket.destroy();
  silent.close();
});

test("a stream that a node does not know yet is asked for again, and a missing one reported", async () => {
  let refusals = 0;
  const missing = "stream `orders` does not exist; create it first";
  node.answer = (request, next) => {
    refusals += 1;
    return refusals < 3 ? refusal(request, "STREAM_NOT_FOUND", missing) : next();
  };
  const one = producer();
  await Promise.all(numbers(3).map((number) => one.send(record(number))));
  assert.deepEqual(
    log.records.map(({ text }) => text),
    ["0", "1", "2"],
  );
  node.answer = (request) => refusal(request, "STREAM_NOT_FOUND", missing);
  const began = Date.now();
  for (const sent of [one.send(record(3)), one.send(record(4))]) {
    await assert.rejects(sent, (error: ThalwegError) => {
      assert.ok(error instanceof StreamNotFoundError);
      assert.equal(error.message, missing);
      assert.equal(error.requestId, REQUEST_ID);
      return !error.perhapsApplied;
    });
  }
  assert.ok(Date.now() - began < 25_000);
});

test("records wait for a node whose disk is full, or that finds no intact copy yet", async () => {
  for (const reason of ["DISK_FULL", "CORRUPT_DATA"] as const) {
    let refusals = 0;
    node.answer = (request, next) => (refusals++ === 0 ? refusal(request, reason, "not now") : next());
    await producer().send(record(0));
  }
});

test("a node that refuses the whole call has written nothing", async () => {
  node.answer = (_request, _next, call) => {
    call.emit("error", { code: status.UNAUTHENTICATED, details: "no access key `nokey`" });
    return undefined;
  };
  const one = producer();
  for (const number of numbers(2)) {
    await assert.rejects(one.send(record(number)), (error: ThalwegError) => {
      assert.ok(error instanceof AuthenticationError, String(error));
      return !error.perhapsApplied;
    });
  }
});

test("a refused request does not tell that an earlier one was not written", async () => {
  node.answer = (request, next) => {
    if (!request.isRetry && request.records.some(({ data }) => data.toString() === "0")) {
      next();
      return undefined;
    }
    return refusal(request, "UNAUTHENTICATED", "no access key `deleted`");
  };
  const one = producer();
  const first = one.send(record(0));
  while (node.requests.length === 0) await sleep(10);
  for (const [sent, perhapsApplied] of [[first, true] as const, [one.send(record(1)), false] as const]) {
    await assert.rejects(sent, (error: ThalwegError) => {
      assert.ok(error instanceof AuthenticationError, String(error));
      return error.perhapsApplied === perhapsApplied;
    });
  }
});

test("one record that is not written does not stop the others", async () => {
  node.answer = (_, next) => {
    const response = next();
    const failure = { reason: 21, message: "the shard is throttled: send fewer records", perhapsApplied: false };
    response.results[1] = { shard: 0, sequenceNumber: "", failure };
    return response;
  };
  const one = producer();
  const [first, second, third] = await Promise.allSettled(numbers(3).map((number) => one.send(record(number))));
  assert.deepEqual([first?.status, second?.status, third?.status], ["fulfilled", "rejected", "fulfilled"]);
  const error = (second as PromiseRejectedResult).reason as ThalwegError;
  assert.match(String(error), /^UnavailableError: the shard is throttled/);
  assert.equal(error.requestId, REQUEST_ID);
});

test("a record that cannot be valid fails at once and says why", async () => {
  const one = producer();
  const fails = async (given: object, text: RegExp): Promise<void> => {
    await assert.rejects(one.send({ partitionKey: "key", data: "", ...given }), (error) => {
      assert.ok(error instanceof InvalidRequestError);
      assert.match(error.message, text);
      return error.reason === "INVALID_ARGUMENT";
    });
  };
  await fails({ partitionKey: "" }, /no partition key: `partitionKey` must have 1 to 256 characters/);
  await fails({ partitionKey: undefined }, /no partition key/);
  await fails({ partitionKey: "ä".repeat(257) }, /257 characters: at most 256/);
  await fails({ data: Buffer.alloc(10 * 1024 * 1024) }, /at most 10 MiB/);
  await fails({ data: { order: 7 } }, /use JSON.stringify for objects/);
  await fails({ explicitHashKey: 1n << 128n }, /not a decimal number below 2\^128/);
  await fails({ explicitHashKey: "0x12" }, /0x12 is not a decimal number/);
  assert.equal(node.requests.length, 0);
  await one.send({ partitionKey: "🦀".repeat(256), data: new Uint8Array([1]), explicitHashKey: 7n });
  assert.equal(node.requests[0]?.records[0]?.explicitHashKey, "7");
});

test("a full buffer makes `ready` wait, and `send` fail if it should", async () => {
  let release = (): void => undefined;
  const released = new Promise<void>((resolve) => (release = resolve));
  node.answer = async (_, next) => {
    await released;
    return next();
  };
  const one = producer({ bufferBytes: 1_000, whenFull: "fail" });
  const first = one.send({ partitionKey: "key", data: "x".repeat(1_000) });
  await assert.rejects(one.send(record(1)), { name: "UnavailableError", reason: "THROTTLED", perhapsApplied: false });
  let isReady = false;
  const ready = one.ready().then(() => (isReady = true));
  await sleep(20);
  assert.equal(isReady, false);
  release();
  await Promise.all([first, ready]);
  await one.send(record(1));
});

test("`sendAll` takes a generator no faster than the cluster writes, and stops at a failure", async () => {
  const one = producer({ bufferBytes: 10_000 });
  function* records(): Generator<{ partitionKey: string; data: string }> {
    for (const number of numbers(1_000)) {
      assert.ok(number - log.records.length < 100);
      yield record(number);
    }
  }
  assert.equal(await one.sendAll(records()), 1_000);
  assert.equal(log.records.length, 1_000);
  await assert.rejects(one.sendAll([record(1), { partitionKey: "", data: "" }, record(2)]), InvalidRequestError);
});

test("`close` waits for all results, and a producer without records holds no call open", async () => {
  const one = producer();
  const sent = one.send(record(1));
  await one.close();
  assert.equal(log.records.length, 1);
  await sent;
  await assert.rejects(one.send(record(2)), /the producer is closed/);
  const forgotten = producer();
  await forgotten.send(record(3));
  await eventually(() => node.openCalls === 0);
  await forgotten.send(record(4));
  assert.equal(log.records.length, 3);
});

test("sends beyond the buffer cause one warning, and sends after `ready` none", async () => {
  const lines: string[] = [];
  const cluster = new Cluster({ endpoints: node.endpoint, log: (line) => lines.push(line) });
  const small = producer({ cluster, bufferBytes: 1_000 });
  const records = Array.from({ length: 20 }, () => ({ partitionKey: "k", data: "x".repeat(500) }));
  await small.sendAll(records);
  assert.equal(lines.length, 0);
  await Promise.all(records.map((record) => small.send(record)));
  assert.deepEqual(
    lines.map((line) => line.includes("await `ready`")),
    [true],
  );
});

test("a bounded `close` names the current problem", async (context) => {
  const { address, release } = await refusingAddress();
  context.after(release);
  const one = producer({}, [address]);
  const failed = assert.rejects(one.send(record(0)), new RegExp(`was closed before .*${address}`));
  await eventually(() => one.stats().problem !== undefined);
  await one.close({ timeoutMs: 1 });
  await failed;
});
