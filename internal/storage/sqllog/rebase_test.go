package sqllog_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/pipeline"
	"github.com/keelson-io/keelson/internal/eventlog/rebase"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// pipelined is a log that was opened as a server does.
type pipelined struct {
	driver.Log
	pipe    pipeline.Log
	turn    eventlog.TurnFunc
	rebased rebase.Func
}

// loadRebasing is load for PostgreSQL. appendRebased waits until its batches are durable.
func (d database) loadRebasing(t *testing.T, url string) (log driver.Log, appendRebased rebase.Func) {
	t.Helper()
	p := d.loadPipelined(t, url)
	return p.Log, func(ctx context.Context, batch *eventlog.Batch, terms rebase.Terms) ([]eventlog.Batch, error) {
		stored, err := p.rebased(ctx, batch, terms)
		for i := 0; i < len(stored) && err == nil; i++ {
			err = p.pipe.Await(ctx, &stored[i])
		}
		return stored, err
	}
}

func (d database) loadPipelined(t *testing.T, url string) (p pipelined) {
	t.Helper()
	backend, err := postgres.Place(url).Open(t.Context(), &driver.Config{Logger: sharedtest.Quiet()}, nil)
	testaid.Must(t, err)
	patient, err := d.open(url, sharedtest.Quiet()) // for its timeout
	testaid.Must(t, err)
	testaid.Must(t, patient.Close())
	opened, err := backend.Open(t.Context(), patient.(driver.Log))
	testaid.Must(t, err)
	p.Log, p.pipe, p.turn, p.rebased = opened.Log, opened.Appends.Pipeline, opened.Appends.Turns, opened.Appends.Rebased
	t.Cleanup(func() { _ = p.Close() })
	sharedtest.Load(t, p.Log)
	return p
}

// wholeTail returns all batches after a position.
func wholeTail(t *testing.T, log eventlog.Log, after eventlog.Position) (all []eventlog.Batch) {
	t.Helper()
	for {
		batches, err := log.Tail(t.Context(), after+eventlog.Position(len(all)), math.MaxInt)
		testaid.Must(t, err)
		if len(batches) == 0 {
			return all
		}
		all = append(all, batches...)
	}
}

// putsAt returns a batch that creates keys after head.
func putsAt(head eventlog.Head, keys ...string) *eventlog.Batch {
	b := &eventlog.Batch{ID: eventlog.NewBatchID(), Base: head.Position}
	for _, key := range keys {
		head.Seq++
		head.Revision++
		b.Records = append(b.Records, eventlog.Record{
			Seq: head.Seq, Position: b.Position(), Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: head.Revision},
			Key: []byte(key), Value: []byte("value"), CreateRevision: head.Revision, Version: 1, Time: 1_800_000_000,
		})
	}
	return b
}

func headOf(b *eventlog.Batch) eventlog.Head {
	last := b.Records[len(b.Records)-1]
	return eventlog.Head{Position: last.Position, Seq: last.Seq, Revision: last.Revision.Main}
}

func termsOf(b *eventlog.Batch) rebase.Terms {
	terms := rebase.Terms{Headroom: rebase.MaxBytes}
	for _, r := range b.Records {
		terms.Keys = append(terms.Keys, r.Key)
	}
	return terms
}

// randomBatch returns up to n creations, updates and deletions.
func randomBatch(random *rand.Rand, head eventlog.Head, prefix string, n int) *eventlog.Batch {
	b := putsAt(head, make([]string, 1+random.IntN(n))...)
	for i := range b.Records {
		r := &b.Records[i]
		r.Key, r.Value = fmt.Append(nil, prefix, i, strings.Repeat("\x00\"", random.IntN(40))), make([]byte, random.IntN(3)*100)
		switch random.IntN(3) {
		case 0:
			r.Kind, r.Value, r.CreateRevision, r.Version = eventlog.KindDelete, nil, 0, 0
		case 1:
			r.CreateRevision, r.Version, r.Lease = random.Int64N(head.Revision), random.Int64N(1000), random.Int64()
		}
	}
	return b
}

// TestRebasedRows: the database assembles rows that another instance reads back, with all their
// checksums. Positions and revisions pass the points at which their varints grow.
func TestRebasedRows(t *testing.T) {
	t.Parallel()
	for name, url := range map[string]func(*testing.T, database) string{
		"few rights": func(t *testing.T, d database) string {
			d.exec(t, d.createUser, d.grantRows)
			return d.as("NAME:first")
		},
		"pooler": func(t *testing.T, d database) string { return d.behindPooler(t).url(d.name) },
		"text": func(_ *testing.T, d database) string {
			return withParams(d.url(d.name), "default_query_exec_mode", "simple_protocol", "array_nulls", "off")
		},
	} {
		t.Run(name, func(t *testing.T) {
			d, ctx, random := sharedServer(t, "postgres").fresh(), t.Context(), rand.New(rand.NewPCG(1, 2))
			other, first := d.load(t, d.url(d.name), sharedtest.Quiet()), putsAt(eventlog.Head{Revision: 8000}, "first")
			testaid.Must(t, other.Append(ctx, first))
			log, appendRebased := d.loadRebasing(t, url(t, d))
			for head := headOf(first); head.Position < 100; {
				base, own := head, randomBatch(random, head, "own", 12)
				for range random.IntN(5) {
					b := randomBatch(random, head, "other", 12)
					testaid.Must(t, other.Append(ctx, b))
					head = headOf(b)
				}
				stored, err := appendRebased(ctx, own, termsOf(own))
				if base.Position < 63 && head.Position >= 63 || base.Revision < 8191 && head.Revision+int64(len(own.Records)) > 8191 {
					if !errors.Is(err, eventlog.ErrStale) {
						t.Fatalf("from %+v to %+v: %v", base, head, err)
					}
					wholeTail(t, log, base.Position)
					continue
				}
				testaid.Must(t, err)
				read := wholeTail(t, other, base.Position)
				if !reflect.DeepEqual(read, stored) || read[len(read)-1].ID != own.ID {
					t.Fatalf("stored %+v\nread %+v", stored, read)
				}
				head = headOf(&read[len(read)-1])
			}
			if got, want := log.Size().InUse, d.load(t, d.url(d.name), sharedtest.Quiet()).Size().InUse; got != want {
				t.Errorf("%d bytes are in use, want %d", got, want)
			}
		})
	}
}

// TestRebaseTerms: a put of "own" after position 1 has missed the puts of a and b, which each case changes.
func TestRebaseTerms(t *testing.T) {
	t.Parallel()
	kind := func(k eventlog.Kind) func(*eventlog.Record) { // all else still looks like a put
		return func(r *eventlog.Record) { r.Kind, r.Value, r.TTL = k, nil, r.Time }
	}
	for name, c := range map[string]struct {
		change   func(first *eventlog.Record)
		sql      string
		accepted bool
	}{
		"other keys":       {accepted: true},
		"a second earlier": {change: func(r *eventlog.Record) { r.Time-- }, accepted: true},
		"a second later":   {change: func(r *eventlog.Record) { r.Time++ }},
		"the same key":     {change: func(r *eventlog.Record) { r.Key = []byte("own") }},
		"no headroom":      {change: func(r *eventlog.Record) { r.Value = []byte("value!") }},
		"a revoked lease":  {change: kind(eventlog.KindLeaseRevoke)},
		"a compaction":     {change: kind(eventlog.KindCompact)},
		"an alarm":         {change: kind(eventlog.KindAlarmRaise)},
		"a role":           {change: kind(eventlog.KindRoleSet)},
		"one revision":     {sql: "UPDATE NAME.head SET revision = revision - 1"},
		"a deleted record": {sql: "DELETE FROM NAME.log WHERE seq = 3"},
		"another history":  {sql: "UPDATE NAME.log SET batch = 'other' WHERE seq = 1"},
		"a lost head":      {sql: "UPDATE NAME.head SET batch = 'other'"},
		"a new epoch":      {sql: "UPDATE NAME.head SET epoch = epoch + 1"},
		"a raised guard":   {sql: "UPDATE NAME.head SET fence = fence + 1"},
		"many batches":     {sql: fmt.Sprint("UPDATE NAME.head SET position = ", 1+rebase.MaxPositions)},
		"a constraint":     {sql: "ALTER TABLE NAME.log ADD CHECK (key <> 'own')"},
	} {
		t.Run(name, func(t *testing.T) {
			p, ctx := newPair(t, sharedServer(t, "postgres").fresh()), t.Context()
			log, appendRebased := p.loadRebasing(t, p.url(p.name))
			own, missed := putsAt(p.head, "own"), putsAt(p.head, "a", "b")
			if c.change != nil {
				c.change(&missed.Records[0])
			}
			testaid.Must(t, p.survivor.Append(ctx, missed))
			p.exec(t, "UPDATE NAME.reader SET seq = 2 WHERE instance = '+'") // as its announcement does
			_, err := log.Head(ctx)
			testaid.Must(t, err)
			p.exec(t, c.sql)
			_, err = appendRebased(ctx, own, rebase.Terms{Keys: termsOf(own).Keys, Headroom: 2*(rebase.Overhead+6) + 1})
			var stored bool
			testaid.Must(t, p.admin.QueryRow(p.expand("SELECT count(*) > 0 FROM NAME.log WHERE seq = 4")).Scan(&stored))
			if stored != c.accepted || (err == nil) != c.accepted || err != nil && !errors.Is(err, eventlog.ErrStale) {
				t.Errorf("stored: %t, %v", stored, err)
			}
		})
	}
}

// TestRebaseRoundTrip: it takes one, and its outcome is unknown if the connection breaks.
func TestRebaseRoundTrip(t *testing.T) {
	t.Parallel()
	p := newPair(t, sharedServer(t, "postgres").fresh())
	r := newRelay(t, p.url(p.name))
	_, appendRebased := p.loadRebasing(t, r.url)
	trips := int64(math.MaxInt64) // the minimum excludes periodic statements
	for range 10 {
		own := putsAt(p.head, "own")
		testaid.Must(t, p.survivor.Append(t.Context(), putsAt(p.head, "other")))
		r.messages.Store(0)
		stored, err := appendRebased(t.Context(), own, termsOf(own))
		testaid.Must(t, err)
		trips, p.head = min(trips, r.messages.Load()), headOf(&stored[1])
	}
	r.breakAt.Store(new("WITH missed"))
	own := putsAt(p.head, "own")
	if _, err := appendRebased(t.Context(), own, termsOf(own)); trips != 1 || !errors.Is(err, eventlog.ErrUnknown) {
		t.Errorf("%d round trips; then %v", trips, err)
	}
}
