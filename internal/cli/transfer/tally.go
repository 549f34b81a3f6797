package transfer

import (
	"context"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/pkg/eventlog"
	"github.com/keelson-io/keelson/pkg/printable"
	"github.com/keelson-io/keelson/pkg/snapshot"
)

// tally counts the records that pass through it to a sink, or to none in a dry run.
type tally struct {
	to    snapshot.Sink // nil in a dry run
	state snapshot.State
	began time.Time

	keys      int64 // live keys at the newest revision
	versions  int64 // versions of keys, including tombstones
	revisions int64 // main revisions
	bytes     int64 // size of keys and values
	last      int64
}

var _ snapshot.Sink = (*tally)(nil)

func newTally(to snapshot.Sink) *tally { return &tally{to: to, began: time.Now()} }

// Begin implements snapshot.Sink.
func (t *tally) Begin(ctx context.Context, state snapshot.State) error {
	t.state = state
	if t.to == nil {
		return nil
	}
	return t.to.Begin(ctx, state)
}

// Add implements snapshot.Sink. It counts live keys without an index: a version is the
// first one of its key if it has just created the key, or if a compaction has kept it.
func (t *tally) Add(ctx context.Context, r *eventlog.Record) error {
	compacted := r.Revision.Main <= t.state.Compacted
	switch {
	case r.Kind == eventlog.KindPut && (compacted || r.Version == 1):
		t.keys++
	case r.Kind == eventlog.KindDelete && !compacted:
		t.keys--
	}
	if r.Revision.Main != t.last {
		t.last = r.Revision.Main
		t.revisions++
	}
	t.versions++
	t.bytes += int64(len(r.Key) + len(r.Value))
	if t.to == nil {
		return nil
	}
	return t.to.Add(ctx, r)
}

// Finish implements snapshot.Sink.
func (t *tally) Finish(ctx context.Context) error {
	if t.to == nil {
		return nil
	}
	return t.to.Finish(ctx)
}

// Abort implements snapshot.Sink.
func (t *tally) Abort() error {
	if t.to == nil {
		return nil
	}
	return t.to.Abort()
}

// accountsOf returns the number of users and roles as text, if there are any.
func accountsOf(state snapshot.State) string {
	users, roles := state.Auth.Accounts()
	if users+roles == 0 {
		return ""
	}
	return fmt.Sprintf(", %d users, %d roles", users, roles)
}

// String describes the counts and how long it took.
func (t *tally) String() string {
	return fmt.Sprintf("%d keys, %d versions in %d revisions, %d leases%s, %s; %s",
		t.keys, t.versions, t.revisions, len(t.state.Leases), accountsOf(t.state), printable.Bytes(t.bytes), time.Since(t.began).Round(10*time.Millisecond))
}
