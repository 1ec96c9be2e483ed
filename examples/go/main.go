// Shout copies the topic "words" to "shouts" in upper case, exactly once.
package main

import (
	"bytes"
	"context"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	batchMax  = 500
	pause     = 500 * time.Millisecond
	startWait = 30 * time.Second
)

func transform(value []byte) []byte {
	if value == nil {
		return nil
	}
	return bytes.ToUpper(value)
}

func main() {
	arguments := os.Args[1:]
	if len(arguments) == 0 {
		arguments = []string{os.Getenv("FENCEPOST_BROKERS"), os.Getenv("FENCEPOST_INSTANCE")}
	}
	if len(arguments) != 2 || arguments[0] == "" || arguments[1] == "" {
		log.Fatal("usage: shout [BROKERS INSTANCE]")
	}
	if err := run(arguments[0], arguments[1]); err != nil {
		log.Fatal(err)
	}
}

// start takes over the transactional id.
func start(running context.Context, client *kgo.Client) error {
	// The broker may be restarting, and the client gives up at once while it has never reached one.
	deadline := time.Now().Add(startWait)
	for {
		err := client.Ping(running)
		if err == nil {
			break
		}
		if running.Err() != nil || time.Now().After(deadline) {
			return err
		}
		time.Sleep(pause)
	}
	// Fences an earlier process with this name, and ends its transaction. Its pending offsets would hold up the first poll.
	_, _, err := client.ProducerID(running)
	return err
}

func run(brokers, instance string) error {
	running, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(strings.Split(brokers, ",")...),
		kgo.TransactionalID("shout-"+instance),
		kgo.ConsumerGroup("shout"),
		kgo.ConsumeTopics("words"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.SessionTimeout(10*time.Second),
		// With the defaults, a write waits 20 s for a broker whose machine has fallen silent.
		kgo.DialTimeout(2*time.Second),
		kgo.ProduceRequestTimeout(3*time.Second),
		kgo.RequestTimeoutOverhead(3*time.Second),
		kgo.DefaultProduceTopic("shouts"),
	)
	if err != nil {
		return err
	}
	defer session.Close()
	if err := start(running, session.Client()); err != nil && running.Err() == nil {
		return err
	}

	for {
		batch := session.PollRecords(running, batchMax)
		if running.Err() != nil {
			return nil
		}
		// The client retries fetches and rejoins the group by itself.
		batch.EachError(func(topic string, partition int32, err error) {
			log.Printf("fetching %s-%d: %v", topic, partition, err)
		})
		if batch.NumRecords() == 0 {
			continue
		}
		if err := process(session, batch); err != nil {
			return err
		}
	}
}

// process runs one transaction. The client has retried what can be retried, so a returned error is fatal.
func process(session *kgo.GroupTransactSession, batch kgo.Fetches) error {
	if err := session.Begin(); err != nil {
		return err
	}
	var results []*kgo.Record
	batch.EachRecord(func(record *kgo.Record) {
		results = append(results, &kgo.Record{Key: record.Key, Value: transform(record.Value)})
	})
	// A signal must not cancel these calls, because that would leave the outcome unknown.
	ctx := context.Background()
	outcome := kgo.TryCommit
	if err := session.ProduceSync(ctx, results...).FirstErr(); err != nil {
		log.Printf("producing: %v", err)
		outcome = kgo.TryAbort
	}
	// End adds the consumed offsets to the transaction. It aborts after a rebalance, and any abort moves the consumer back.
	// After an error, the commit may have happened all the same, so the client refuses to abort. The program exits instead,
	// and its next start resumes from the offsets that the broker has committed.
	committed, err := session.End(ctx, outcome)
	if err == nil && !committed {
		log.Print("aborting: the batch will be read again")
		time.Sleep(pause)
	}
	return err
}
