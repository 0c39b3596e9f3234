/** How records become requests. */

import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { ThalwegError } from "../src/errors.js";
import { Outbox, type Request } from "../src/producer/outbox.js";
import { Error_Reason } from "../src/proto/thalweg/v1/error.js";
import { PutFailure, PutRecord, PutResponse, type PutSize } from "../src/proto/thalweg/v1/plain.js";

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

/** Sends records that are due at 1 and 2 in one request, which fails. Returns whether each is perhaps applied. */
function failAttempt(perhapsApplied: boolean): Promise<unknown>[] {
  const results = [1, 2].map((due) => outbox.add(PutRecord.create({ partitionKey: String(due) }), due));
  outbox.next();
  outbox.refuse(1n, PutFailure.create({ perhapsApplied }));
  outbox.repeat();
  return results.map((result) => result.catch((error: unknown) => (error as ThalwegError).perhapsApplied));
}

function expire(now: number): void {
  outbox.expire(now, (request) => new ThalwegError("", { reason: "TIMEOUT", perhapsApplied: request!.perhapsApplied }));
}

for (const perhapsApplied of [false, true]) {
  const cause = perhapsApplied ? "an unknown outcome" : "a refusal";

  test(`after ${cause}, a retry has no record that has failed as not written`, async () => {
    const results = failAttempt(perhapsApplied);
    expire(1);
    const retry = outbox.next();
    const keys = retry?.pending.map(({ message }) => message.partitionKey);
    assert.deepEqual(keys, perhapsApplied ? ["1", "2"] : ["2"]);
    answer(retry);
    assert.deepEqual(await Promise.all(results), [perhapsApplied, { shard: 0, sequenceNumber: "1" }]);
    assert.equal(outbox.bytes, 0);
  });

  test(`after ${cause}, a request whose records have all failed is not sent again`, async () => {
    const results = failAttempt(perhapsApplied);
    expire(2);
    assert.deepEqual(await Promise.all(results), [perhapsApplied, perhapsApplied]);
    add(1, 1);
    assert.equal(outbox.next()?.number, 2n);
  });

  test(`a record that a retry fails after ${cause} keeps what is known of the first attempt`, async () => {
    const results = failAttempt(perhapsApplied);
    outbox.next();
    const failed = { failure: { reason: Error_Reason.INVALID_ARGUMENT } };
    outbox.answer(PutResponse.create({ number: 1n, results: [failed, failed] }), undefined);
    assert.deepEqual(await Promise.all(results), [perhapsApplied, perhapsApplied]);
  });
}
