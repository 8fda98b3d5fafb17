// The program of test_clients.py with franz-go.
package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	topic, rack, rate, out := os.Args[2], os.Args[3], must(strconv.Atoi(os.Args[5])), must(os.Create(os.Args[6]))
	starts := map[int32]kgo.Offset{}
	for partition := range strings.SplitSeq(os.Args[4], ",") {
		starts[int32(must(strconv.Atoi(partition)))] = kgo.NewOffset().At(1_000_000_000)
	}
	client := must(kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.ClientID("keyed,az="+rack),
		kgo.MetadataMinAge(time.Second),
		kgo.MetadataMaxAge(3*time.Second),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: starts}),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil)),
	))
	var sent, acked, read atomic.Int64
	var stops atomic.Bool
	var sending sync.WaitGroup

	go func() {
		for {
			fetches := client.PollFetches(context.Background())
			must(0, fetches.Err())
			for record := range fetches.RecordsAll() {
				fmt.Fprintf(out, "%d %d %s\n", record.Partition, record.Offset, record.Value[:12])
				read.Add(1)
			}
		}
	}()
	sending.Go(func() {
		for ; !stops.Load(); time.Sleep(50 * time.Millisecond) {
			for range rate / 20 {
				number, value := sent.Add(1)-1, make([]byte, 2_000)
				rand.Read(value)
				copy(value, fmt.Sprintf("%s %010d", rack, number))
				record := &kgo.Record{Topic: topic, Key: fmt.Append(nil, number%64), Value: value}
				client.Produce(context.Background(), record, func(_ *kgo.Record, err error) { acked.Add(must(int64(1), err)) })
			}
		}
	})
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if lines.Text() == "stop" {
			stops.Store(true)
			sending.Wait()
			must(0, client.Flush(context.Background()))
		}
		fmt.Println(sent.Load(), acked.Load(), read.Load())
	}
}
