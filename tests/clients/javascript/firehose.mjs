// The JavaScript SDK creates a Firehose delivery stream, changes it and writes to it.
//
// The last line of the output is a JSON list of the records that must arrive.

import assert from "node:assert/strict";
import { Firehose, ResourceNotFoundException } from "@aws-sdk/client-firehose";

const firehose = new Firehose({});
const named = { DeliveryStreamName: process.env.STREAM };

await firehose.createDeliveryStream({
  ...named,
  ExtendedS3DestinationConfiguration: {
    RoleARN: "arn:aws:iam::000000000000:role/firehose",
    BucketARN: `arn:aws:s3:::${process.env.STREAM}`,
  },
});
const { DeliveryStreamDescription: stream } = await firehose.describeDeliveryStream(named);
assert.equal(stream.DeliveryStreamStatus, "ACTIVE");
assert.ok(Math.abs(stream.CreateTimestamp - Date.now()) < 3_600_000);
await firehose.updateDestination({
  ...named,
  CurrentDeliveryStreamVersionId: stream.VersionId,
  DestinationId: stream.Destinations[0].DestinationId,
  ExtendedS3DestinationUpdate: { BufferingHints: { SizeInMBs: 1, IntervalInSeconds: 0 } },
});

const written = ["one", "two", "три"];
const [first, ...others] = written.map((text) => ({ Data: Buffer.from(`${text}\n`) }));
assert.ok((await firehose.putRecord({ ...named, Record: first })).RecordId);
assert.equal((await firehose.putRecordBatch({ ...named, Records: others })).FailedPutCount, 0);
await assert.rejects(firehose.deleteDeliveryStream({ DeliveryStreamName: "nobody" }), ResourceNotFoundException);
console.log(JSON.stringify(written));
