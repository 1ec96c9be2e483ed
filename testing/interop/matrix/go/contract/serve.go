package contract

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
)

// request holds the arguments of every call.
type request struct {
	ProducerOptions
	Call, Topic, Group, Protocol string
	ID, Partitions               int
	Committed, Commits           bool
	Records                      []Record
}

type objects map[int]interface{ Close() }

// Main answers the driver's requests until stdin closes. The protocol is described in ../../python/remote.py.
func Main(name, version string, connect func(bootstrap string) (Client, error)) {
	client, err := connect(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	respond(map[string]any{"name": name, "version": version, "codecs": client.Codecs()})
	in, created := json.NewDecoder(os.Stdin), objects{}
	for {
		var r request
		if err := in.Decode(&r); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		var none None
		// The driver enforces the time limit.
		switch value, err := call(context.Background(), client, created, r); {
		case errors.As(err, &none):
			respond(map[string]any{"lacks": none})
		case err != nil:
			respond(map[string]any{"error": err.Error(), "fenced": client.Fenced(err)})
		default:
			respond(map[string]any{"value": value})
		}
	}
}

func respond(message map[string]any) {
	if err := json.NewEncoder(os.Stdout).Encode(message); err != nil {
		log.Fatal(err)
	}
}

func call(ctx context.Context, client Client, created objects, r request) (value any, err error) {
	switch object := created[r.ID]; r.Call {
	case "topic":
		err = client.CreateTopic(ctx, r.Topic, r.Partitions)
	case "read":
		return client.Read(ctx, r.Topic, r.Partitions, r.Committed)
	case "committed":
		return client.Committed(ctx, r.Group, r.Topic, r.Partitions)
	case "admin":
		return client.Admin(ctx, r.Topic)
	case "producer":
		created[r.ID], err = client.NewProducer(ctx, r.ProducerOptions)
	case "member":
		created[r.ID], err = client.NewMember(ctx, r.Group, r.Topic, r.Protocol)
	case "etl":
		created[r.ID], err = client.NewEtl(ctx, r.Group, r.Topic, r.Txn)
	case "send":
		err = object.(Producer).Send(ctx, r.Topic, r.Records)
	case "begin":
		err = object.(Producer).Begin()
	case "commit":
		err = object.(Producer).Commit(ctx)
	case "abort":
		err = object.(Producer).Abort(ctx)
	case "poll":
		return object.(Member).Poll(ctx)
	case "assigned":
		return object.(Member).Assigned(), nil
	case "commitOffsets":
		err = object.(Member).Commit(ctx)
	case "step":
		return object.(Etl).Step(ctx, r.Topic, r.Commits)
	case "close":
		object.Close()
	default:
		err = fmt.Errorf("no call named %s", r.Call)
	}
	return nil, err
}
