package transfer

import (
	"context"
	"fmt"
	"hash/maphash"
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
	live  map[uint64]uint64 // hashes of keys and their values

	keys      int64 // live keys at the newest revision
	versions  int64 // versions of keys, including tombstones
	revisions int64 // main revisions
	bytes     int64 // size of keys and values
	last      int64
}

var _ snapshot.Sink = (*tally)(nil)

var tallySeed = maphash.MakeSeed()

func newTally(to snapshot.Sink) *tally {
	return &tally{to: to, began: time.Now(), live: make(map[uint64]uint64)}
}

// Begin implements snapshot.Sink.
func (t *tally) Begin(ctx context.Context, state snapshot.State) error {
	t.state = state
	if t.to == nil {
		return nil
	}
	return t.to.Begin(ctx, state)
}

// Add implements snapshot.Sink. Versions do not show which keys are new: rows of kine's table may
// have been deleted by hand.
func (t *tally) Add(ctx context.Context, r *eventlog.Record) error {
	if hash := maphash.Bytes(tallySeed, r.Key); r.Kind == eventlog.KindPut {
		t.live[hash] = maphash.Bytes(tallySeed, r.Value)
	} else {
		delete(t.live, hash)
	}
	t.keys = int64(len(t.live))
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

// needs returns the size of the records, for CheckSpace.
func (t *tally) needs() snapshot.State { return snapshot.State{Bytes: t.bytes, Records: t.versions} }

// since counts the keys that differ from those of earlier.
func (t *tally) since(earlier *tally) (created, changed, deleted int) {
	for key, value := range t.live {
		if was, ok := earlier.live[key]; !ok {
			created++
		} else if was != value {
			changed++
		}
	}
	return created, changed, len(earlier.live) + created - len(t.live)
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
