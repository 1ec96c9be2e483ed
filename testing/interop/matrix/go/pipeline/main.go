// A read-process-write loop with franz-go and its default timeouts and retries. ../../../exactly_once/pipelines.py describes the command line.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

const abortEvery = 5

func main() {
	running, stop := context.WithCancel(context.Background())
	go func() {
		if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
			log.Print(err)
		}
		stop()
	}()
	for running.Err() == nil {
		if err := run(running, os.Args[1], os.Args[2], os.Args[3]); err != nil {
			fmt.Println(err)
		}
	}
}

func run(running context.Context, bootstrap, source, name string) error {
	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(strings.Split(bootstrap, ",")...), kgo.TransactionalID(name), kgo.ConsumerGroup(name), kgo.ConsumeTopics(source),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil)))
	if err != nil {
		log.Fatal(err)
	}
	defer session.Close()
	for transactions := 1; ; transactions++ {
		fetches := session.PollFetches(running)
		if running.Err() != nil {
			return nil
		}
		// The client recovers from errors of fetches and of the group by itself.
		fetches.EachError(func(topic string, partition int32, err error) { log.Print(topic, partition, err) })
		if err := copyRecords(session, fetches, name, transactions%abortEvery != 0); err != nil {
			return err
		}
	}
}

// copyRecords runs one transaction. If that aborts, the session goes back to the committed offsets.
// After an error of End the outcome may be unknown, and the session refuses every further End, so main starts a new one.
func copyRecords(session *kgo.GroupTransactSession, fetches kgo.Fetches, target string, commit bool) error {
	if err := session.Begin(); err != nil {
		return err
	}
	var copies []*kgo.Record
	fetches.EachRecord(func(r *kgo.Record) {
		copies = append(copies, &kgo.Record{Topic: target, Partition: r.Partition, Key: r.Key, Value: r.Value})
	})
	if err := session.ProduceSync(context.Background(), copies...).FirstErr(); err != nil {
		log.Print(err)
		commit = false
	}
	_, err := session.End(context.Background(), kgo.TransactionEndTry(commit))
	return err
}
