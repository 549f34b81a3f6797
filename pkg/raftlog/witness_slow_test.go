package raftlog

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/cluster/witness"
)

// slowBucket takes its time for each request, and for two more before a write, as the storage's probes can.
type slowBucket struct {
	objects map[string][]byte
	latency time.Duration
}

func (slowBucket) Flush(context.Context) error { return nil }

func (slowBucket) CheckWrites(_ context.Context, meanwhile func()) error { meanwhile(); return nil }

func (b slowBucket) Create(ctx context.Context, name string, data []byte) error {
	time.Sleep(3 * b.latency)
	b.objects[name] = data
	return ctx.Err()
}

func (b slowBucket) Get(ctx context.Context, name string) ([]byte, error) {
	time.Sleep(b.latency)
	return b.objects[name], ctx.Err()
}

// A witness that passes the three requests of a check in time must also allow a failover.
func TestSwapOnSlowWitness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{election: time.Second, logger: logrus.NewEntry(logrus.New())}
		link := &witnessLink{store: witness.NewStore(slowBucket{map[string][]byte{}, n.witnessTimeout() / 3}, 1, 2)}
		for serial := range uint64(2) {
			if _, err := n.perform(t.Context(), witnessRequest{&witness.Request{Swap: &witness.Record{Serial: serial}}, link}); err != nil {
				t.Fatal(err)
			}
		}
	})
}
