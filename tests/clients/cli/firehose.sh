#!/usr/bin/env bash
# The AWS CLI creates a Firehose delivery stream and writes to it.
#
# The last line of the output is a JSON list of the records that must arrive.
set -euo pipefail

firehose() { aws --output json firehose "$1" --delivery-stream-name "$STREAM" "${@:2}"; }

s3="RoleARN=arn:aws:iam::000000000000:role/firehose,BucketARN=arn:aws:s3:::$STREAM"
firehose create-delivery-stream --s3-destination-configuration "$s3,BufferingHints={SizeInMBs=1,IntervalInSeconds=0}"
firehose describe-delivery-stream | jq -e '.DeliveryStreamDescription.DeliveryStreamStatus == "ACTIVE"'
firehose put-record --record '{"Data": "one\n"}' | jq -e '.RecordId'
firehose put-record-batch --records '[{"Data": "two\n"}, {"Data": "three\n"}]' | jq -e '.FailedPutCount == 0'
echo '["one", "two", "three"]'
