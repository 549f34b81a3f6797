package check_test

import (
	"context"
	"slices"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/storage/check"
	"github.com/keelson-io/keelson/internal/testaid"
)

// storedRows is a check.Source.
type storedRows []check.Row

func (storedRows) Damage(error) bool { return false }

func (rows storedRows) Rows(_ context.Context, from int64, _ int, fn func(*check.Row)) error {
	for _, r := range rows {
		if r.Seq >= from {
			fn(&r)
		}
	}
	return nil
}

// freed is a check.History.
type freed struct {
	records []eventlog.Record
	gaps    []pack.Gap
}

func (h freed) Gaps() []pack.Gap { return h.gaps }

func (h freed) Records(_ context.Context, fn func(*eventlog.Record) error) error {
	for _, r := range h.records {
		if err := fn(&r); err != nil {
			return err
		}
	}
	return nil
}

func TestReturned(t *testing.T) {
	log := []eventlog.Record{ // seq 1 to 10
		put("a", 2, 0, 2, 1, 0), put("a", 3, 0, 2, 2, 0), remove("a", 4),
		put("b", 5, 0, 5, 1, 0), remove("b", 6), put("b", 7, 0, 7, 1, 0),
		grant(7, 60), revoke(7), grant(7, 60), compacted(7),
	}
	for name, c := range map[string]struct {
		deleted []int64 // seqs
		history freed
		private bool
		want    check.Kind
	}{
		"compacted":               {deleted: []int64{1, 2, 3, 4, 5, 7, 8}, history: freed{records: log[:5]}},
		"not begun":               {history: freed{records: log[:5]}},
		"interrupted at versions": {deleted: []int64{1}, history: freed{records: log[:5]}},
		"interrupted later":       {deleted: []int64{1, 2, 3, 4}, history: freed{records: log[:5]}},
		"interrupted at leases":   {deleted: []int64{1, 2, 3, 4, 5, 7}, history: freed{records: log[:5]}},
		"tombstone is gone":       {deleted: []int64{1, 3}, history: freed{records: log[:3]}, want: check.KindReturned},
		"later version is gone":   {deleted: []int64{2, 3}, history: freed{records: log[1:2]}, want: check.KindReturned},
		"without a history":       {deleted: []int64{1, 3}},
		"in a data directory":     {deleted: []int64{1, 3}, history: freed{records: log[:3]}, private: true},
		"discarded deletion":      {deleted: []int64{1, 3}, history: freed{log[:3], []pack.Gap{{After: 3, Until: 5}}}},
		"deleted after the check": {deleted: []int64{1, 2, 3, 4, 5, 7, 8}, history: freed{records: []eventlog.Record{remove("b", 8)}}},
		"created again":           {deleted: []int64{5}, want: check.KindLeftover},
		"the same, not shared":    {deleted: []int64{5}, private: true, want: check.KindIndex},
		"revoke is gone":          {deleted: []int64{8}, want: check.KindLeftover},
	} {
		var rows storedRows
		for i, r := range log {
			if r.Seq, r.Position = int64(i+1), 1; !slices.Contains(c.deleted, r.Seq) {
				row, _ := eventlog.AppendRow(nil, &r, nil)
				rows = append(rows, check.Row{Row: row, Revision: r.Revision.Main})
			}
		}
		checker := check.New("test", nil)
		checker.Shared = !c.private
		counters := check.Counters{Floor: slices.Max(append(c.deleted, 0)), Deleted: int64(len(c.deleted))}
		_, err := checker.Check(t.Context(), rows, int64(len(log)), counters)
		testaid.Must(t, err)
		testaid.Must(t, checker.CompareHistory(t.Context(), c.history))
		found := slices.DeleteFunc(checker.Findings, func(f check.Finding) bool { return f.Kind == check.KindBatch }) // the rows have no IDs
		if len(found) != min(len(c.want), 1) || len(found) > 0 && found[0].Kind != c.want {
			t.Errorf("%s: %+v, want %q", name, found, c.want)
		}
		if slices.Equal(checker.Returned, []string{"a"}) != (c.want == check.KindReturned) {
			t.Errorf("%s: the returned keys are %q", name, checker.Returned)
		}
	}
}
