// `rival BOOTSTRAP` copies the topic in to out with the transactional id "shared", and exits at the first failure.
// Like franz-go's defaults, its transaction timeout is a little below its session timeout.
package main

import (
	"context"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	session, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(os.Args[1]), kgo.TransactionalID("shared"),
		kgo.ConsumerGroup("rivals"), kgo.ConsumeTopics("in"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.TransactionTimeout(4*time.Second), kgo.SessionTimeout(10*time.Second), kgo.HeartbeatInterval(time.Second))
	for ctx := context.Background(); err == nil; {
		input := session.PollFetches(ctx).Records()
		if err = session.Begin(); err != nil {
			break
		}
		output := make([]*kgo.Record, len(input))
		for at, record := range input {
			output[at] = &kgo.Record{Topic: "out", Value: record.Value}
		}
		if err = session.ProduceSync(ctx, output...).FirstErr(); err == nil {
			_, err = session.End(ctx, kgo.TryCommit)
		}
	}
	log.Fatal(err)
}
