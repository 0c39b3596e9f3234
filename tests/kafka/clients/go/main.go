// The two clients for Go, with the commands of programs.py after the word franz-go or sarama. With a suffix
// such as @2.8.0, they send the request versions of that broker release without asking.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"
)

type client interface {
	write(topic string, records []record) error
	read(topic, group string, count int) error
}

type record struct{ key, value string }

func main() {
	servers := strings.Split(os.Args[3], ",")
	options := []kgo.Opt{kgo.SeedBrokers(servers...)}
	config := sarama.NewConfig()
	name, release, isPinned := strings.Cut(os.Args[1], "@")
	if isPinned {
		const apiVersions = 18
		versions := kversion.FromString(release)
		versions.SetMaxKeyVersion(apiVersions, -1)
		options = append(options, kgo.MaxVersions(versions), kgo.DisableClientMetrics())
		version, err := sarama.ParseKafkaVersion(release)
		if err != nil {
			log.Fatal(err)
		}
		config.Version = version
		config.ApiVersionsRequest = false
	}
	if os.Args[2] == "member" {
		if err := member(options, os.Args[4], os.Args[5]); err != nil {
			log.Fatal(err)
		}
		return
	}
	clients := map[string]client{"franz-go": franzGo{options}, "sarama": saramaClient{servers, config}}
	if err := run(clients[name], os.Args[2], os.Args[4], os.Args[5:]); err != nil {
		log.Fatal(err)
	}
}

func run(client client, command, topic string, arguments []string) error {
	if command == "write" {
		var records []record
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			key, value, _ := strings.Cut(lines.Text(), "\t")
			records = append(records, record{key, value})
		}
		return client.write(topic, records)
	}
	count, err := strconv.Atoi(arguments[1])
	if err != nil {
		return err
	}
	return client.read(topic, arguments[0], count)
}

func show(partition int32, offset int64, key, value []byte) {
	fmt.Printf("%d\t%d\t%s\t%s\n", partition, offset, key, value)
}

type franzGo struct{ options []kgo.Opt }

func (f franzGo) write(topic string, records []record) error {
	client, err := kgo.NewClient(append(f.options, kgo.DefaultProduceTopic(topic))...)
	if err != nil {
		return err
	}
	defer client.Close()
	var batch []*kgo.Record
	for _, record := range records {
		batch = append(batch, kgo.KeyStringRecord(record.key, record.value))
	}
	return client.ProduceSync(context.Background(), batch...).FirstErr()
}

func (f franzGo) read(topic, group string, count int) error {
	client, err := kgo.NewClient(append(f.options, kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group))...)
	if err != nil {
		return err
	}
	defer client.Close()
	for count > 0 {
		fetches := client.PollFetches(context.Background())
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, record := range fetches.Records() {
			show(record.Partition, record.Offset, record.Key, record.Value)
			count--
		}
	}
	return client.CommitUncommittedOffsets(context.Background())
}

type saramaClient struct {
	servers []string
	config  *sarama.Config
}

func (s saramaClient) write(topic string, records []record) error {
	s.config.Producer.Return.Successes = true
	producer, err := sarama.NewSyncProducer(s.servers, s.config)
	if err != nil {
		return err
	}
	var batch []*sarama.ProducerMessage
	for _, record := range records {
		key, value := sarama.StringEncoder(record.key), sarama.StringEncoder(record.value)
		batch = append(batch, &sarama.ProducerMessage{Topic: topic, Key: key, Value: value})
	}
	return errors.Join(producer.SendMessages(batch), producer.Close())
}

func (s saramaClient) read(topic, group string, count int) error {
	s.config.Consumer.Offsets.Initial = sarama.OffsetOldest
	consumer, err := sarama.NewConsumerGroup(s.servers, group, s.config)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	handler := &saramaHandler{done: cancel}
	handler.missing.Store(int64(count))
	for ctx.Err() == nil && err == nil {
		err = consumer.Consume(ctx, []string{topic}, handler)
	}
	return errors.Join(err, consumer.Close())
}

type saramaHandler struct {
	missing atomic.Int64
	done    func()
}

func (*saramaHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*saramaHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (h *saramaHandler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		show(message.Partition, message.Offset, message.Key, message.Value)
		session.MarkMessage(message, "")
		if h.missing.Add(-1) == 0 {
			h.done()
		}
	}
	return nil
}
