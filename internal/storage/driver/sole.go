package driver

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// Sole implements the part of Log that concerns other servers, for a log that only one
// server uses.
type Sole struct{}

// Follow implements Log: no other server writes.
func (Sole) Follow(ctx context.Context, _ func(eventlog.Position)) error {
	<-ctx.Done()
	return nil
}

// Lead implements Log.
func (Sole) Lead(ctx context.Context, run func(context.Context) error) error { return run(ctx) }

// Leads implements Log.
func (Sole) Leads() (bool, error) { return true, nil }

// Answers implements Log.
func (Sole) Answers() (lost <-chan struct{}, ok bool) { return nil, true }

// GiveUp implements Log: no Append waits for other servers.
func (Sole) GiveUp() {}

// Remote implements the part of Backend that concerns disks, for data that is not on a disk
// of this machine.
type Remote struct{}

// Run implements Backend.
func (Remote) Run(context.Context) {}

// Full implements Backend.
func (Remote) Full() bool { return false }

// MakeRoom implements Backend.
func (Remote) MakeRoom() bool { return false }

// Metrics implements Backend.
func (Remote) Metrics() []prometheus.Collector { return nil }

// Close implements Backend.
func (Remote) Close() error { return nil }
