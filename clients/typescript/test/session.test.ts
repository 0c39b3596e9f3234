/** What a worker has of its shards, without a network. */

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";

import { Cluster, Worker } from "../src/index.js";
import { Heartbeat, type WorkRecord, type WorkRequest, type WorkResponse } from "../src/proto/thalweg/v1/groups.js";
import { Lanes } from "../src/worker/lanes.js";
import type { Order } from "../src/worker/order.js";
import { type Delivery, Session } from "../src/worker/session.js";
import { Shards } from "../src/worker/shards.js";

type What = NonNullable<WorkResponse["what"]>;

/** A session with its lanes. Records are written `KEY1 KEY2`, and get the sequence numbers 1, 2 and so on. */
class Scene {
  readonly lanes: Lanes;
  session: Session;
  #sequence = 0;

  constructor(order: Order) {
    this.lanes = new Lanes(order);
    this.session = new Session(this.lanes, () => undefined);
  }

  receive(what: What): void {
    this.session.receive({ what });
  }

  lease(lease: bigint, shard: number): void {
    this.receive({ $case: "leased", value: { lease, shard, token: 1n, position: "", ancestors: [] } });
  }

  batch(lease: bigint, keys: string): void {
    this.records(lease, ...keys.split(" ").map((key) => this.record(key)));
  }

  record(partitionKey: string): WorkRecord {
    this.#sequence += 1;
    const sequenceNumber = String(this.#sequence);
    return {
      sequenceNumber,
      partitionKey,
      arrivedMs: 0n,
      data: Buffer.alloc(0),
      explicitHashKey: "",
      headers: [],
      isTombstone: false,
      hasNullKey: false,
    };
  }

  records(lease: bigint, ...records: WorkRecord[]): void {
    this.receive({ $case: "batch", value: { lease, records, millisBehindLatest: 0n, unopened: [] } });
  }

  revoke(lease: bigint): void {
    this.receive({ $case: "revoking", value: { lease, deadlineMs: 30_000n } });
  }

  /** Takes records until none may be handled. */
  takeAll(): Delivery[] {
    const taken: Delivery[] = [];
    for (let [next] = this.lanes.take(1); next; [next] = this.lanes.take(1)) taken.push(next);
    return taken;
  }

  finish(...deliveries: Delivery[]): void {
    for (const delivery of deliveries) {
      delivery.record.ack();
      this.lanes.free(delivery);
    }
  }

  sent(): string[] {
    return this.session.takeRequests().map(toText);
  }
}

function toText({ what }: WorkRequest): string {
  if (what?.$case === "ack") return `ack ${what.value.lease} ${what.value.upTo}`;
  return what?.$case === "release" ? `release ${what.value.lease}` : "join";
}

const numbers = (deliveries: Delivery[]): string => deliveries.map(({ record }) => record.sequenceNumber).join(" ");

test("records of a shard are handled one after the other, and shards at the same time", () => {
  const scene = new Scene("shard");
  scene.lease(1n, 0);
  scene.lease(2n, 7);
  scene.batch(1n, "a b");
  scene.batch(2n, "c");
  const first = scene.takeAll();
  assert.equal(numbers(first), "1 3");
  scene.finish(first[0]!);
  assert.equal(numbers(scene.takeAll()), "2");
});

test("records of a key are handled one after the other, and keys at the same time", () => {
  const scene = new Scene("key");
  scene.lease(1n, 0);
  scene.batch(1n, "a a b c a");
  const first = scene.takeAll();
  assert.equal(numbers(first), "1 3 4");
  scene.finish(first[1]!, first[2]!);
  assert.deepEqual(scene.sent(), []);
  assert.equal(numbers(scene.takeAll()), "");
  scene.finish(first[0]!);
  assert.deepEqual(scene.sent(), ["ack 1 1"]);
  const second = scene.takeAll();
  assert.equal(numbers(second), "2");
  scene.finish(...second);
  assert.deepEqual(scene.sent(), ["ack 1 4"]);
});

test("a record that was packed with others is acknowledged by its place", () => {
  const scene = new Scene("shard");
  scene.lease(1n, 0);
  const packed = scene.record("a");
  scene.records(1n, { ...packed, subSequenceNumber: 0 }, { ...packed, subSequenceNumber: 2 }, scene.record("a"));
  const [first, second] = scene.lanes.take(2);
  first!.record.ack();
  second!.record.ack();
  const what = { $case: "ack", value: { lease: 1n, upTo: "1", subSequenceNumber: 2 } };
  assert.deepEqual(scene.session.takeRequests(), [{ what }]);
});

test("a shard that another member gets is released when the records in handlers are done", () => {
  const scene = new Scene("shard");
  scene.lease(1n, 0);
  scene.batch(1n, "a b");
  const handled = scene.takeAll();
  scene.revoke(1n);
  scene.batch(1n, "c");
  assert.deepEqual(scene.sent(), []);
  scene.finish(...handled);
  assert.deepEqual(scene.sent(), ["ack 1 1", "release 1"]);
  assert.equal(numbers(scene.takeAll()), "");
  scene.lease(2n, 0);
  scene.revoke(2n);
  assert.deepEqual(scene.sent(), ["release 2"]);
});

test("records before one that is handled are handled too when another member gets the shard", () => {
  const scene = new Scene("key");
  scene.lease(1n, 0);
  scene.batch(1n, "a a b b");
  const handled = scene.takeAll();
  assert.equal(numbers(handled), "1 3");
  scene.revoke(1n);
  scene.finish(...handled);
  const rest = scene.takeAll();
  assert.equal(numbers(rest), "2");
  scene.finish(...rest);
  assert.deepEqual(scene.sent(), ["ack 1 3", "release 1"]);
  assert.equal(numbers(scene.takeAll()), "");
});

test("records before one that is handled are handled too when the worker stops", () => {
  const scene = new Scene("key");
  scene.lease(1n, 0);
  scene.batch(1n, "a a b b");
  const handled = scene.takeAll();
  assert.equal(numbers(handled), "1 3");
  scene.session.stop();
  scene.batch(1n, "c");
  scene.finish(...handled);
  const rest = scene.takeAll();
  assert.equal(numbers(rest), "2");
  scene.finish(...rest);
  assert.deepEqual(scene.sent(), ["ack 1 3"]);
  assert.equal(numbers(scene.takeAll()), "");
});

test("a shard that comes again waits for the handler of its earlier record", () => {
  const scene = new Scene("shard");
  scene.lease(1n, 0);
  scene.batch(1n, "a b");
  const handled = scene.takeAll();
  scene.session.end();
  scene.session = new Session(scene.lanes, () => undefined);
  scene.lease(1n, 0);
  scene.batch(1n, "a b");
  assert.equal(numbers(scene.takeAll()), "");
  scene.finish(...handled);
  // The lease of the acknowledged record has ended.
  assert.deepEqual(scene.sent(), []);
  assert.equal(numbers(scene.takeAll()), "3");
});

test("records of a lost shard are not handed out, and batches have one shard", () => {
  const scene = new Scene("shard");
  scene.lease(1n, 0);
  scene.lease(2n, 1);
  scene.batch(1n, "a b");
  scene.batch(2n, "c d e");
  scene.receive({ $case: "lost", value: { lease: 1n, reason: "" } });
  assert.equal(numbers(scene.lanes.take(2)), "3 4");
  assert.deepEqual(scene.lanes.take(2), []);
});

test("each record tells how far it is behind, and only the newest of the shard is not", () => {
  const scene = new Scene("shard");
  scene.lease(1n, 0);
  const arrivals = [10n, 40n, 40n, 40n];
  const batch = (millisBehindLatest: bigint): void => {
    const records = arrivals.map((arrivedMs) => ({ ...scene.record("a"), arrivedMs }));
    scene.receive({ $case: "batch", value: { lease: 1n, records, millisBehindLatest, unopened: [] } });
  };
  batch(500n);
  batch(0n);
  const behind = scene.lanes.take(8).map(({ record }) => record.millisBehindLatest);
  assert.deepEqual(behind, [530, 501, 501, 500, 30, 1, 1, 0]);
});

test("a closed worker leaves no listener on its signal", async () => {
  const { signal } = new AbortController();
  const worker = new Worker("orders", "billing", { cluster: new Cluster({ endpoints: "127.0.0.1:1" }), signal });
  assert.equal(getEventListeners(signal, "abort").length, 1);
  await worker.close();
  assert.equal(getEventListeners(signal, "abort").length, 0);
});

test("a heartbeat is answered once", () => {
  const scene = new Scene("shard");
  scene.receive({ $case: "heartbeat", value: Heartbeat.create() });
  assert.deepEqual(scene.session.takeRequests(), [{ what: { $case: "heartbeat", value: Heartbeat.create() } }]);
  assert.deepEqual(scene.session.takeRequests(), []);
});

test("a heartbeat reports the batch wait and the paused leases", () => {
  // The first event of each lease is still pending, which is not a pause.
  const shards = new Shards(undefined, () => undefined);
  const scene = new Scene("shard");
  scene.session = new Session(scene.lanes, () => undefined, shards);
  scene.lease(7n, 1);
  scene.receive({ $case: "leased", value: { lease: 8n, shard: 2, token: 1n, position: "", ancestors: [0] } });
  const assertPaused = (...pausedLeases: bigint[]): void => {
    scene.receive({ $case: "heartbeat", value: Heartbeat.create() });
    const value = Heartbeat.create({ batchWaitMs: 2n, pausedLeases });
    assert.deepEqual(scene.session.takeRequests(), [{ what: { $case: "heartbeat", value } }]);
  };

  shards.maxWaitMs = 1.5;
  assertPaused();
  shards.setPaused([0], true);
  assertPaused(8n);
  shards.setPaused([], true);
  assertPaused(7n, 8n);
});

test("the batch wait is not reported while the program is stuck", async () => {
  const shards = new Shards(undefined, () => undefined);
  shards.maxWaitMs = 60_000;
  const scene = new Scene("shard");
  scene.session = new Session(scene.lanes, () => undefined, shards);
  scene.lease(7n, 1);
  const waits = (): number[] => [5_000, 11_000].map((ms) => shards.reportedWaitMs(performance.now() + ms));

  const notified = shards.takeEvent()!();
  assert.deepEqual(waits(), [60_000, 0]);
  await notified;
  assert.deepEqual(waits(), [60_000, 60_000]);

  const [stuck, quick] = [{}, {}];
  shards.beginCall(stuck);
  shards.beginCall(quick);
  shards.endCall(quick);
  assert.deepEqual(waits(), [60_000, 0]);
  shards.endCall(stuck);
  assert.deepEqual(waits(), [60_000, 60_000]);
});
