package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/testaid"
)

// script is data whose writes, from revision 2 on, are words: "a1" puts 1 at the key a, and "a-" deletes it.
type script struct {
	writes    string
	compacted int64
}

func (s script) State() mvcc.State {
	return mvcc.State{Revision: int64(len(strings.Fields(s.writes))) + 1, Compacted: s.compacted}
}

// split returns the records that the compaction frees, and the others.
func (s script) split() (freed, kept listedLog) {
	words, created := strings.Fields(s.writes), make(map[byte]int64)
	for i, w := range words {
		main := int64(i + 2)
		r := eventlog.Record{Seq: main, Kind: eventlog.KindDelete, Key: []byte(w[:1]), Revision: eventlog.Revision{Main: main}, Time: 100 * main}
		free := main < s.compacted
		if w[1] != '-' {
			r.Kind, r.Value, r.CreateRevision = eventlog.KindPut, []byte(w[1:]), cmp.Or(created[w[0]], main)
			free = free && strings.Contains(strings.Join(words[i+1:s.compacted-1], ""), w[:1])
		}
		created[w[0]] = r.CreateRevision
		if free {
			freed = append(freed, r)
		} else {
			kept = append(kept, r)
		}
	}
	return freed, kept
}

func (s script) Records(_ context.Context, fn func(*eventlog.Record) error) (err error) {
	_, kept := s.split()
	for i := 0; i < len(kept) && err == nil; i++ {
		err = fn(&kept[i])
	}
	return err
}

type listedLog []eventlog.Record

func (l listedLog) Records(context.Context, []int64) ([]eventlog.Record, []int64, error) {
	return l, nil, nil
}

func TestCarry(t *testing.T) {
	const all = "c1 a1 b1 a2 b- a3 a4"
	old := script{all, 5}
	for name, c := range map[string]struct {
		restored      script
		damaged, same bool // the old data; the revision
		want          string
		err           error
	}{
		"an earlier state":           {restored: script{"c1 a1 b1", 0}, want: "[] [4-99@499]"},
		"an uncompacted state":       {restored: script{"c1 a1 b1 a2 b-", 0}, want: "[a@3 b@4 b@6] [6-99@699]"},
		"only live keys":             {restored: script{all, 8}, want: "[a@3 a@5 a@7 b@4 b@6] [8-99@800]"},
		"the same revision":          {restored: script{all, 7}, same: true, want: "[a@3 a@5 b@4 b@6] []"},
		"a later state":              {restored: script{all + " a- d1 d2", 11}, want: "[a@11 a@3 a@5 a@7 a@8 b@4 b@6] [8-11@800 11-99@800]"},
		"a key was recreated unseen": {restored: script{all + " a- a5 d1", 11}, want: "[a@3 a@5 a@7 a@8 a@9 b@4 b@6] [8-11@800 11-99@800]"},
		"damaged data":               {restored: script{all, 5}, damaged: true, want: "[a@3 a@5 a@7 b@4 b@6] [8-99@800]"},
		"damaged, and a break":       {restored: script{all, 8}, damaged: true, err: errUnbridged},
		"another value":              {restored: script{"c1 a9", 0}, want: "[] [3-99@200]"},
		"another key":                {restored: script{"c1 x1", 0}, damaged: true, err: errUnrelated},
		"a key is missing":           {restored: script{"a0 a1 b1", 4}, err: errUnrelated},
		"a version is missing":       {restored: script{"c1 a1 b1 b2 b- d1 d-", 8}, want: "[d@8] [3-8@300 8-99@300]"},
		"another ending":             {restored: script{"c1 a1 b1 a2 b- a3 a-", 7}, want: "[a@3 a@5 a@7 a@8 b@4 b@6] [8-99@700]"},
		"another compacted ending":   {restored: script{"c1 a1 b1 a2 b- d1 d2", 8}, want: "[a@3 b@4 b@8] [5-8@500 8-99@500]"},
		"nothing in common":          {restored: script{strings.Repeat("x1 ", 10), 11}, err: errUnrelated},
	} {
		t.Run(name, func(t *testing.T) {
			from, to := InDirectory(t.TempDir()), InDirectory(t.TempDir())
			a, _ := start(t, from, options(), 0)
			freed, _ := old.split()
			a.Save(t.Context(), freed, Freed{Compacted: old.compacted, Seqs: []int64{1}, Complete: true})()
			r, compacted := Restore{Data: c.restored, Taken: time.Unix(1, 0), Raised: 99}, int64(99)
			if c.same {
				r.Raised, compacted = c.restored.State().Revision, c.restored.compacted
			}
			r.TempFile = func(int64) (*os.File, error) { return os.CreateTemp(t.TempDir(), "") }
			r.Recent = func(int64) Data { return map[bool]Data{false: old}[c.damaged] }
			carried, err := Carry(t.Context(), from, r)
			if !errors.Is(err, c.err) {
				t.Fatalf("got %v, want %v", err, c.err)
			}
			if err != nil {
				return
			}
			defer carried.Close()
			testaid.Must(t, carried.Install(t.Context(), to))
			a, _ = start(t, to, options(), compacted)
			v, err := a.View(t.Context(), compacted)
			testaid.Must(t, err)
			var versions, gaps []string
			testaid.Must(t, v.Records(t.Context(), func(r *eventlog.Record) error {
				versions = append(versions, fmt.Sprintf("%s@%d", r.Key, r.Revision.Main))
				return nil
			}))
			slices.Sort(versions)
			for _, g := range v.Gaps() {
				gaps = append(gaps, fmt.Sprintf("%d-%d@%d", g.After, g.Until, g.Began))
			}
			if got := fmt.Sprint(versions, gaps); got != c.want || v.Oldest() != 0 {
				t.Errorf("from revision %d: %s, want %s", v.Oldest(), got, c.want)
			}
		})
	}
}

// stopping is a log whose server stops while a compaction reads it.
type stopping struct{ stop func() }

func (s stopping) Records(ctx context.Context, seqs []int64) ([]eventlog.Record, []int64, error) {
	s.stop()
	return new(records).Records(ctx, seqs)
}

func TestStopBeforeMerge(t *testing.T) {
	a, _ := start(t, InDirectory(t.TempDir()), options(), 0)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	a.Save(ctx, stopping{stop}, Freed{Compacted: 10, Seqs: seqs(1, 10), Complete: true})()
	if c := stored(t, a.blobs); len(c.complete(c.segments)) != 1 {
		t.Errorf("the compaction is not recorded as finished: %+v", c)
	}
}
