// Command dev commits one transaction to each broker whose address it reads. Its tests use `fencepost dev`.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	fmt.Println("waiting")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if err := commit(lines.Text(), "first"); err != nil {
			log.Fatal(err)
		}
		fmt.Println("committed")
	}
}

// commit writes value to the topic orders in one transaction.
func commit(bootstrap, value string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	client, err := kgo.NewClient(kgo.SeedBrokers(bootstrap), kgo.TransactionalID(value), kgo.AllowAutoTopicCreation())
	if err != nil {
		return err
	}
	defer client.Close()
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	if err := client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte(value)}).FirstErr(); err != nil {
		return err
	}
	return client.EndTransaction(ctx, kgo.TryCommit)
}
