package main

import (
	"encoding/json"
	"errors"
	"strconv"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
)

func TestOnlyTheNextRecordsOfTheShardPassTheCheck(t *testing.T) {
	shards := newShards(2)
	shards[0].records = 3
	page := func(index int, numbers ...int) (records []types.Record) {
		for i, number := range numbers {
			key, data := shards[index].record(number, nil)
			records = append(records, types.Record{PartitionKey: key, Data: data, SequenceNumber: new(strconv.Itoa(i))})
		}
		return records
	}
	skim := func(records []types.Record) error {
		body, _ := json.Marshal(records)
		return (&skimmer{shard: &shards[0], read: 1}).check(body)
	}
	if err := errors.Join(shards[0].check(page(0, 1, 2), 1), skim(page(0, 1, 2))); err != nil {
		t.Error(err)
	}
	for fault, records := range map[string][]types.Record{
		"empty": nil, "skipped": page(0, 2), "repeated": page(0, 1, 1), "surplus": page(0, 1, 2, 3), "foreign": page(1, 1),
	} {
		if shards[0].check(records, 1) == nil || skim(records) == nil {
			t.Errorf("the check accepts the page `%s`", fault)
		}
	}
}
