// The Go SDK creates a Firehose delivery stream, changes it and writes to it.
//
// The last line of the output is a JSON list of the records that must arrive.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/firehose"
	"github.com/aws/aws-sdk-go-v2/service/firehose/types"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx, name := context.Background(), aws.String(os.Getenv("STREAM"))
	client := firehose.NewFromConfig(must(config.LoadDefaultConfig(ctx)))

	must(client.CreateDeliveryStream(ctx, &firehose.CreateDeliveryStreamInput{
		DeliveryStreamName: name,
		ExtendedS3DestinationConfiguration: &types.ExtendedS3DestinationConfiguration{
			RoleARN:   aws.String("arn:aws:iam::000000000000:role/firehose"),
			BucketARN: aws.String("arn:aws:s3:::" + *name),
		},
	}))
	described := must(client.DescribeDeliveryStream(ctx, &firehose.DescribeDeliveryStreamInput{DeliveryStreamName: name}))
	stream := described.DeliveryStreamDescription
	if stream.DeliveryStreamStatus != types.DeliveryStreamStatusActive {
		log.Fatalf("the delivery stream is %s", stream.DeliveryStreamStatus)
	}
	must(client.UpdateDestination(ctx, &firehose.UpdateDestinationInput{
		DeliveryStreamName:             name,
		CurrentDeliveryStreamVersionId: stream.VersionId,
		DestinationId:                  stream.Destinations[0].DestinationId,
		ExtendedS3DestinationUpdate: &types.ExtendedS3DestinationUpdate{
			BufferingHints: &types.BufferingHints{SizeInMBs: aws.Int32(1), IntervalInSeconds: aws.Int32(0)},
		},
	}))

	must(client.PutRecord(ctx, &firehose.PutRecordInput{DeliveryStreamName: name, Record: &types.Record{Data: []byte("one\n")}}))
	records := []types.Record{{Data: []byte("two\n")}, {Data: []byte("three\n")}}
	batch := must(client.PutRecordBatch(ctx, &firehose.PutRecordBatchInput{DeliveryStreamName: name, Records: records}))
	if *batch.FailedPutCount != 0 {
		log.Fatalf("%d records have failed", *batch.FailedPutCount)
	}

	_, err := client.DeleteDeliveryStream(ctx, &firehose.DeleteDeliveryStreamInput{DeliveryStreamName: aws.String("nobody")})
	if missing := new(types.ResourceNotFoundException); !errors.As(err, &missing) {
		log.Fatalf("an unknown delivery stream gives %v", err)
	}
	fmt.Println(`["one", "two", "three"]`)
}
