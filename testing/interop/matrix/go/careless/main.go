// The twin of remedies/careless.py for franz-go and sarama, with the same arguments.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A producer is in an open transaction, and ignores the results of its writes.
type producer struct {
	send   func(partition int32, value []byte)
	flush  func()
	commit func() error
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func withFranz(bootstrap, name string) producer {
	ctx := context.Background()
	client, err := kgo.NewClient(kgo.SeedBrokers(bootstrap), kgo.TransactionalID(name), kgo.ClientID(name),
		kgo.TransactionTimeout(15*time.Minute), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ManualFlushing(),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	check(err)
	check(client.BeginTransaction())
	return producer{
		send: func(partition int32, value []byte) {
			client.Produce(ctx, &kgo.Record{Topic: name, Partition: partition, Value: value}, nil)
		},
		flush: func() { check(client.Flush(ctx)) },
		commit: func() error {
			err := client.EndTransaction(ctx, kgo.TryCommit)
			if err != nil {
				// Only these two errors allow an abort. After others, such as a timeout, the commit may have happened.
				if !errors.Is(err, kerr.TransactionAbortable) && !errors.Is(err, kerr.OperationNotAttempted) {
					log.Fatal(err)
				}
				// The client must be able to go on after a refused commit.
				check(client.EndTransaction(ctx, kgo.TryAbort))
				check(client.BeginTransaction())
				_, _, failure := client.ProducerID(ctx)
				check(failure)
			}
			return err
		},
	}
}

func withSarama(bootstrap, name string) producer {
	config := sarama.NewConfig()
	config.Net.MaxOpenRequests = 1
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Producer.Flush.Frequency = time.Second
	config.Producer.Retry.Max = 100
	config.Producer.Return.Successes = true
	config.Producer.Transaction.ID = name
	client, err := sarama.NewAsyncProducer([]string{bootstrap}, config)
	check(err)
	check(client.BeginTxn())
	var pending sync.WaitGroup
	return producer{
		send: func(partition int32, value []byte) {
			pending.Go(func() {
				select {
				case <-client.Successes():
				case <-client.Errors():
				}
			})
			client.Input() <- &sarama.ProducerMessage{Topic: name, Partition: partition, Value: sarama.ByteEncoder(value)}
		},
		flush: pending.Wait,
		commit: func() error {
			err := client.CommitTxn()
			if err != nil {
				check(client.AbortTxn())
			}
			return err
		},
	}
}

func main() {
	start := map[string]func(string, string) producer{"franz-go": withFranz, "sarama": withSarama}[os.Args[1]]
	client := start(os.Args[2], os.Args[3])
	for _, step := range os.Args[4:] {
		switch step {
		case "flush":
			client.flush()
		case "wait":
			fmt.Println("= waiting")
			_, err := fmt.Scanln()
			check(err)
		default:
			partition, bytes, _ := strings.Cut(step, ":")
			index, err := strconv.Atoi(partition)
			check(err)
			length, err := strconv.Atoi(bytes)
			check(err)
			client.send(int32(index), make([]byte, length))
		}
	}
	client.flush()
	if err := client.commit(); err != nil {
		fmt.Println("= failed:", err)
	} else {
		fmt.Println("= committed")
	}
}
