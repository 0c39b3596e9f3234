/** How records become requests. */

import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { Outbox, type Request } from "../src/producer/outbox.js";
import { PutRecord, PutResponse, type PutSize } from "../src/proto/thalweg/v1/plain.js";

let outbox: Outbox;
beforeEach(() => {
  outbox = new Outbox(() => undefined);
});

function add(records: number, bytes: number): void {
  const message = PutRecord.create({ partitionKey: "k", data: Buffer.alloc(bytes) });
  for (let i = 0; i < records; i++) void outbox.add(message, 0);
}

function answer(request: Request | undefined, advised?: PutSize): void {
  assert.ok(request);
  const results = request.pending.map(() => ({ shard: 0, sequenceNumber: "1", failure: undefined }));
  outbox.answer(
    {
      number: request.number,
      results,
      refused: undefined,
      heartbeat: undefined,
      advised,
      stalled: [],
      keepsHeaders: true,
      keepsKafkaFields: true,
    },
    undefined,
  );
}

test("requests have the size that the latest response advises", () => {
  add(1, 1);
  answer(outbox.next(), { records: 3000, bytes: 8 << 20 });
  add(6000, 1500);
  const large = outbox.next();
  assert.equal(large?.pending.length, 3000);
  answer(large);
  assert.equal(outbox.next()?.pending.length, 2000);
});

test("a busy node gets only full requests", () => {
  add(4001, 1);
  const [first, second] = [outbox.next(), outbox.next()];
  assert.equal(outbox.next(), undefined);
  add(2000, 1);
  assert.equal(outbox.next()?.pending.length, 2000);
  answer(first);
  assert.equal(outbox.next(), undefined);
  answer(second);
  assert.equal(outbox.next()?.pending.length, 1);
  add(1, 4 << 20);
  assert.equal(outbox.next()?.pending.length, 1);
});

test("the deadline of a sent record ends with the duplicate detection", () => {
  void outbox.add(PutRecord.create({ partitionKey: "k" }), 3_600_000);
  assert.equal(outbox.next(Infinity, 600_000)?.perhapsApplied, true);
  assert.equal(outbox.nextDeadline, 600_000);
});

test("a stalled request keeps only its open records, and holds back only their range", async () => {
  const addStalled = (): void => void outbox.add(PutRecord.create({ partitionKey: "k", explicitHashKey: "0" }), 0);
  addStalled();
  add(1, 1);
  const first = outbox.next();
  const stalled = [{ first: Buffer.alloc(16), last: Buffer.alloc(16) }];
  outbox.answer(PutResponse.create({ number: 1n, results: [{}, { sequenceNumber: "1" }], stalled }), undefined);
  for (let i = 0; i < 20; i++) {
    addStalled();
    add(1, 1);
    answer(outbox.next());
  }
  assert.deepEqual([outbox.count, outbox.bytes], [21, outbox.stalledBytes]);
  const flushed = outbox.flushed().then(() => outbox.count);
  outbox.repeat();
  assert.equal(outbox.next()?.pending.length, 1);
  answer(first);
  await Promise.resolve();
  answer(outbox.next());
  assert.equal(await flushed, 0);
});
