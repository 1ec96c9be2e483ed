package main

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

type devBroker struct{ bootstrap, admin string }

func startBroker(t *testing.T, options ...string) (broker devBroker) {
	arguments := append([]string{"dev", "--port", "0", "--exit-with-stdin"}, options...)
	process := exec.Command(cmp.Or(os.Getenv("FENCEPOST"), "fencepost"), arguments...)
	stdin, _ := process.StdinPipe()
	stdout, _ := process.StdoutPipe()
	check(t, process.Start())
	t.Cleanup(func() { stdin.Close(); check(t, process.Wait()) })
	_, err := fmt.Fscanf(stdout, "fencepost ready %s %s", &broker.bootstrap, &broker.admin)
	check(t, err)
	return broker
}

func (broker devBroker) call(t *testing.T, method, path string) {
	request, _ := http.NewRequest(method, broker.admin+"/v1/dev/"+path, nil)
	response, err := http.DefaultClient.Do(request)
	check(t, err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		t.Fatal(path, response.Status)
	}
}

func TestACommitIsInvisibleUntilItsMarker(t *testing.T) {
	broker := startBroker(t, "--topic", "orders:1")
	broker.call(t, "POST", "faults/withhold-markers?partition=orders/0")
	check(t, commit(broker.bootstrap, "paid"))
	expectStableOffset(t, broker, 0)
	broker.call(t, "DELETE", "faults")
	expectStableOffset(t, broker, 2)
}

func TestDelayedMarkersOnAnEarlierRelease(t *testing.T) {
	broker := startBroker(t, "--topic", "orders:1", "--as-version", "3.9")
	broker.call(t, "POST", "faults/delay-markers?delay=1h")
	check(t, commit(broker.bootstrap, "paid"))
	expectStableOffset(t, broker, 0)
	broker.call(t, "POST", "advance?by=1h")
	expectStableOffset(t, broker, 2)
}

func expectStableOffset(t *testing.T, broker devBroker, wanted int64) {
	t.Helper()
	client, err := kadm.NewOptClient(kgo.SeedBrokers(broker.bootstrap))
	check(t, err)
	defer client.Close()
	offsets, err := client.ListCommittedOffsets(t.Context(), "orders")
	check(t, err)
	if found, _ := offsets.Lookup("orders", 0); found.Offset != wanted {
		t.Fatalf("the last stable offset is %d, not %d", found.Offset, wanted)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
