// Package contract defines what an adapter for a Go client implements, and connects it to the driver of the matrix.
package contract

import (
	"context"
	"fmt"
	"runtime/debug"
)

// Record is a record that is sent or was read.
type Record struct {
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Key       string `json:"key"`
	Value     string `json:"value"`
	Header    string `json:"header"`
}

// ProducerOptions chooses what kind of producer is made.
type ProducerOptions struct {
	Codec      string
	Idempotent bool
	Txn        string
}

// Producer sends; the transaction calls are only made where ProducerOptions.Txn is set.
type Producer interface {
	// Send returns when every record is acknowledged.
	Send(ctx context.Context, topic string, records []Record) error
	Begin() error
	Commit(ctx context.Context) error
	Abort(ctx context.Context) error
	Close()
}

// Member is one consumer of a group.
type Member interface {
	// Poll waits a moment and returns what came, which may be nothing.
	Poll(ctx context.Context) ([]Record, error)
	Assigned() []int32
	// Commit commits what Poll has returned.
	Commit(ctx context.Context) error
	Close()
}

// Etl reads from a group, writes what it read elsewhere, and has the offsets in the same transaction.
type Etl interface {
	// Step is one transaction over what one poll gives; it returns the number of records, 0 where nothing came.
	Step(ctx context.Context, output string, commit bool) (int, error)
	Close()
}

// Client is what an adapter offers. A call that the client does not have returns None.
type Client interface {
	Codecs() []string
	CreateTopic(ctx context.Context, topic string, partitions int) error
	NewProducer(ctx context.Context, options ProducerOptions) (Producer, error)
	// Read reads every partition from its start up to the record with the value End.
	Read(ctx context.Context, topic string, partitions int, committed bool) ([][]Record, error)
	NewMember(ctx context.Context, group, topic, protocol string) (Member, error)
	NewEtl(ctx context.Context, group, input, txn string) (Etl, error)
	// Committed is the group's committed offset of each partition.
	Committed(ctx context.Context, group, topic string, partitions int) (map[int32]int64, error)
	// Fenced tells whether an error says that a newer producer has taken over.
	Fenced(err error) bool
	// Admin does what an administrator does, and names the calls.
	Admin(ctx context.Context, scope string) (string, error)
}

// End is the value of the last record of a partition.
const End = "end"

// None says that the client lacks what is asked for.
type None string

func (n None) Error() string { return string(n) }

// Refused reports an unexpected result.
func Refused(format string, values ...any) error { return fmt.Errorf(format, values...) }

// ModuleVersion is the version of a module in this program.
func ModuleVersion(path string) string {
	info, _ := debug.ReadBuildInfo()
	for _, module := range info.Deps {
		if module.Path == path {
			return module.Version
		}
	}
	return "unknown"
}
