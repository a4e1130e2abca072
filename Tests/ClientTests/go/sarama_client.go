// Scenarios for Go's sarama, as Debian packages it.
//
// Called as `sarama_client SCENARIO BOOTSTRAP TOPIC`; exits 0 if the cluster did what a Kafka
// cluster does. Built without modules: GO111MODULE=off GOPATH=/usr/share/gocode go build.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/Shopify/sarama"
)

const count = 500

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func expect(holds bool, format string, values ...interface{}) {
	if !holds {
		check(fmt.Errorf(format, values...))
	}
}

func settings() *sarama.Config {
	config := sarama.NewConfig()
	// Below 2.0 the library speaks versions that Kafka 4.0 has given up, too.
	config.Version = sarama.V2_0_0_0
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	return config
}

func create(brokers []string, topic string, partitions int32) {
	admin, err := sarama.NewClusterAdmin(brokers, settings())
	check(err)
	check(admin.CreateTopic(
		topic, &sarama.TopicDetail{NumPartitions: partitions, ReplicationFactor: 3}, false))
	// This asks with version 0 of DescribeConfigs, which Kafka 4.0 has dropped.
	_, err = admin.ListTopics()
	check(err)
	check(admin.Close())
	client, err := sarama.NewClient(brokers, settings())
	check(err)
	found, err := client.Partitions(topic)
	check(err)
	expect(len(found) == int(partitions), "the topic has %d partitions", len(found))
	check(client.Close())
}

func produce(brokers []string, topic string) {
	producer, err := sarama.NewSyncProducer(brokers, settings())
	check(err)
	for i := 0; i < count; i++ {
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{
			Topic: topic,
			Key:   sarama.StringEncoder(fmt.Sprintf("key %d", i)),
			Value: sarama.StringEncoder(fmt.Sprintf("value %d", i)),
		})
		check(err)
	}
	check(producer.Close())
}

// reader is a member of a group that reads until it has seen every value.
type reader struct {
	seen map[string]bool
	done context.CancelFunc
	feed chan string
}

func (reader) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (reader) Cleanup(sarama.ConsumerGroupSession) error { return nil }
func (r reader) ConsumeClaim(
	session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim,
) error {
	for {
		select {
		case message, open := <-claim.Messages():
			if !open {
				return nil
			}
			session.MarkMessage(message, "")
			r.feed <- string(message.Value)
		case <-session.Context().Done():
			return nil
		}
	}
}

func group(brokers []string, topic string) {
	context, done := context.WithTimeout(context.Background(), time.Minute)
	member, err := sarama.NewConsumerGroup(brokers, topic+"-group", settings())
	check(err)
	reading := reader{seen: map[string]bool{}, done: done, feed: make(chan string)}
	ended := make(chan error)
	go func() {
		err := member.Consume(context, []string{topic}, reading)
		// A coordinator that has just been chosen reads its log first; this release gives up then.
		for err == sarama.ErrOffsetsLoadInProgress {
			err = member.Consume(context, []string{topic}, reading)
		}
		ended <- err
	}()
	for len(reading.seen) < count {
		select {
		case value := <-reading.feed:
			reading.seen[value] = true
		case err := <-ended:
			check(fmt.Errorf("the group ended after %d records: %v", len(reading.seen), err))
		}
	}
	done()
	check(<-ended)
	check(member.Close())

	admin, err := sarama.NewClusterAdmin(brokers, settings())
	check(err)
	partitions := map[string][]int32{topic: {0, 1, 2}}
	offsets, err := admin.ListConsumerGroupOffsets(topic+"-group", partitions)
	check(err)
	var sum int64
	for _, block := range offsets.Blocks[topic] {
		sum += block.Offset
	}
	// They were committed with version 1 of OffsetCommit, which Kafka 4.0 has dropped.
	expect(sum == count, "%d records are committed, wanted %d", sum, count)
	check(admin.DeleteTopic(topic))
	check(admin.Close())
}

func main() {
	scenario, brokers, topic := os.Args[1], strings.Split(os.Args[2], ","), os.Args[3]
	expect(scenario == "group", "no such scenario: %s", scenario)
	create(brokers, topic, 3)
	produce(brokers, topic)
	group(brokers, topic)
	fmt.Println(scenario + ": ok")
}
