// One member of a share group with franz-go. It obeys open, poll, ack and commit as ShareMembers.java does.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	client    *kgo.Client
	polled    = map[string]*kgo.Record{}
	hasFailed atomic.Bool
	statuses  = map[string]kgo.AckStatus{"ACCEPT": kgo.AckAccept, "RELEASE": kgo.AckRelease}
)

func main() {
	for commands := bufio.NewScanner(os.Stdin); commands.Scan(); {
		var answer []string
		switch words := strings.Fields(commands.Text()); words[0] {
		case "open":
			open(words[2], words[3:])
		case "poll":
			answer = poll(time.Duration(must(strconv.Atoi(words[2]))) * time.Millisecond)
		case "ack":
			for _, place := range words[3:] {
				polled[place].Ack(statuses[words[2]])
			}
		case "commit":
			if err := client.FlushAcks(context.Background()); hasFailed.Swap(false) || err != nil {
				answer = []string{"failed"}
			}
		default:
			panic(words[0])
		}
		fmt.Println(strings.Join(answer, " "))
	}
}

func open(topic string, settings []string) {
	config := map[string]string{}
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		config[key] = value
	}
	client = must(kgo.NewClient(
		kgo.SeedBrokers(strings.Split(config["bootstrap.servers"], ",")...),
		kgo.ShareGroup(config["group.id"]),
		kgo.ConsumeTopics(topic),
		kgo.ShareMaxRecords(int32(must(strconv.Atoi(config["max.poll.records"])))),
		kgo.FetchMaxWait(100*time.Millisecond),
		kgo.MetadataMinAge(100*time.Millisecond),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil)),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			hasFailed.CompareAndSwap(false, !results.Ok())
		}),
	))
}

func poll(patience time.Duration) (records []string) {
	limited, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for _, record := range client.PollFetches(limited).Records() {
		place := fmt.Sprintf("%d:%d", record.Partition, record.Offset)
		polled[place] = record
		records = append(records, fmt.Sprintf("%s:%d:%s", place, record.DeliveryCount(), record.Value))
	}
	return records
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
