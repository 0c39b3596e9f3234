// The AWS SDK for JavaScript with its default settings, as a program of tests/clients/retries.rs.

import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";

import { Kinesis } from "@aws-sdk/client-kinesis";

const StreamName = process.env.STREAM;
const kinesis = new Kinesis({});
const report = { written: [], failed: [] };
let inputEnded = false;

async function put(Records) {
  if (Records.length === 1) return [await kinesis.putRecord({ StreamName, ...Records[0] })];
  return (await kinesis.putRecords({ StreamName, Records })).Records;
}

async function write(writer) {
  for (let serial = 1; !inputEnded; serial++) {
    const keys = Array.from({ length: serial % 2 ? 1 : 5 }, (_, nth) => writer * 5 + nth);
    const records = keys.map((key) => ({ PartitionKey: `key-${key}`, Data: Buffer.from(`${key}:${serial}:`) }));
    const results = await put(records).catch(() => []);
    keys.forEach((key, nth) => {
      const { ShardId, SequenceNumber } = results[nth] ?? {};
      if (ShardId) report.written.push([`key-${key}`, `${key}:${serial}:`, ShardId, SequenceNumber]);
      else report.failed.push([key, serial]);
    });
    await setTimeout(100);
  }
}

const writers = Array.from({ length: 6 }, (_, writer) => write(writer));
for await (const _ of createInterface({ input: process.stdin })) console.log(`${report.written.length}`);
inputEnded = true;
await Promise.all(writers);
kinesis.destroy();
console.log(JSON.stringify(report));
