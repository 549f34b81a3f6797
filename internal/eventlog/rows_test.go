package eventlog_test

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// records returns the records of three batches, at positions 1 to 3.
func records() []eventlog.Record {
	return []eventlog.Record{
		{Seq: 1, Position: 1, Kind: eventlog.KindLeaseGrant, Lease: 7, TTL: 60},
		{Seq: 2, Position: 2, Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: 2}, Key: []byte("a"), Value: []byte("v"), CreateRevision: 2, Version: 1, Lease: 7},
		{Seq: 3, Position: 2, Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: 2, Sub: 1}, Key: []byte("b"), Value: []byte{}, CreateRevision: 2, Version: 1},
		{Seq: 4, Position: 2, Kind: eventlog.KindDelete, Revision: eventlog.Revision{Main: 3}, Key: []byte("b")},
		{Seq: 5, Position: 3, Kind: eventlog.KindCompact, Revision: eventlog.Revision{Main: 3}},
	}
}

// rows returns the rows of records. The id of each batch begins with its position.
func rows() (all []eventlog.Row) {
	var position eventlog.Position
	for _, r := range records() {
		var id *eventlog.BatchID
		if r.Position != position {
			position = r.Position
			id = &eventlog.BatchID{byte(position)}
		}
		row, _ := eventlog.AppendRow(nil, &r, id)
		all = append(all, row)
	}
	return all
}

// TestRow: a row gives its record back, and damage to any column is noticed.
func TestRow(t *testing.T) {
	for i, want := range records() {
		row := rows()[i]
		if got, err := row.Record(); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v, %v, want %+v", got, err, want)
		}
		want.ValueBytes, want.Value = len(want.Value), nil
		without := row
		without.Value = nil
		if got, err := without.Loaded(); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("without the value: %+v, %v, want %+v", got, err, want)
		}
	}
	for name, damage := range map[string]func(*eventlog.Row){
		"seq":       func(r *eventlog.Row) { r.Seq++ },
		"header":    func(r *eventlog.Row) { r.Header[3]++ },
		"no header": func(r *eventlog.Row) { r.Header = nil },
		"key":       func(r *eventlog.Row) { r.Key = []byte("c") },
		"value":     func(r *eventlog.Row) { r.Value = []byte("w") },
		"no value":  func(r *eventlog.Row) { r.Value = nil },
	} {
		row := rows()[1]
		damage(&row)
		if _, err := row.Record(); !errors.Is(err, eventlog.ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestLoading: only records that compaction has deleted may be missing.
func TestLoading(t *testing.T) {
	for name, tt := range map[string]struct {
		seqs           []int64 // of the records in the log
		floor, deleted int64
		want           string // in the error
	}{
		"all":                       {[]int64{1, 2, 3, 4, 5}, 0, 0, ""},
		"some deleted":              {[]int64{1, 3, 5}, 4, 2, ""},
		"one missing":               {[]int64{1, 2, 4, 5}, 0, 0, "record 3 is missing"},
		"one missing above floor":   {[]int64{2, 5}, 3, 2, "record 4 is missing"},
		"one missing below floor":   {[]int64{1, 5}, 4, 2, "there are 2 up to 5, and 2 of 5 were deleted, up to 4"},
		"the newest missing":        {[]int64{1, 2, 3, 4}, 0, 0, "there are 4 up to 4"},
		"the newest said to be not": {[]int64{1, 2, 3, 4}, 0, 1, "the newest record is 4 of position 2, but should be 5 of position 3"},
		"not in order":              {[]int64{1, 3, 2}, 5, 0, "follows one of position"},
	} {
		l := eventlog.Loading{Floor: tt.floor, Deleted: tt.deleted}
		var err error
		for _, seq := range tt.seqs {
			r := records()[seq-1]
			if name == "not in order" {
				r.Position = eventlog.Position(6 - seq)
			}
			if err == nil {
				err = l.Add(&r)
			}
		}
		if err == nil {
			err = l.Finish(5, 3)
		}
		if tt.want == "" && (err != nil || l.Compaction != 5 || l.Newest != eventlog.Head{Position: 3, Seq: 5, Revision: l.Newest.Revision}) {
			t.Errorf("%s: %v, %+v", name, err, l)
		}
		if tt.want != "" && (!errors.Is(err, eventlog.ErrCorrupt) || !strings.Contains(err.Error(), tt.want)) {
			t.Errorf("%s: %v, want %q", name, err, tt.want)
		}
	}
}

// TestBatcher: batches are whole, and missing records are not taken for deleted ones.
func TestBatcher(t *testing.T) {
	for name, tt := range map[string]struct {
		after eventlog.Position
		limit int
		floor int64
		seqs  []int64
		want  int // batches
		err   error
	}{
		"all":                    {0, 99, 0, []int64{1, 2, 3, 4, 5}, 3, nil},
		"some":                   {1, 99, 0, []int64{2, 3, 4, 5}, 2, nil},
		"to the limit":           {0, 2, 0, []int64{1, 2, 3, 4, 5}, 2, nil},
		"one at least":           {1, 0, 0, []int64{2, 3, 4, 5}, 1, nil},
		"first deleted":          {0, 99, 1, []int64{2, 3, 4, 5}, 0, eventlog.ErrCompacted},
		"in the midst of one":    {1, 99, 2, []int64{3, 4, 5}, 0, eventlog.ErrCompacted},
		"below the floor":        {1, 99, 3, []int64{2, 4, 5}, 0, eventlog.ErrCompacted},
		"first missing":          {0, 99, 0, []int64{2, 3, 4, 5}, 0, eventlog.ErrCorrupt},
		"first part missing":     {1, 99, 0, []int64{3, 4, 5}, 0, eventlog.ErrCorrupt},
		"another missing":        {0, 99, 0, []int64{1, 2, 4, 5}, 2, eventlog.ErrCorrupt},
		"of another position":    {1, 99, 0, []int64{5}, 0, eventlog.ErrCorrupt},
		"another batch's id":     {0, 99, 0, []int64{1, -2}, 1, eventlog.ErrCorrupt},
		"nothing after the last": {3, 99, 0, nil, 0, nil},
	} {
		b := eventlog.Batcher{Limit: tt.limit, Floor: tt.floor, Position: tt.after}
		more, err := true, error(nil)
		for _, seq := range tt.seqs {
			row := rows()[max(seq, -seq)-1]
			if seq < 0 {
				row.Batch = rows()[0].Batch
			}
			if more && err == nil {
				more, err = b.Add(&row)
			}
		}
		if len(b.Batches) != tt.want || !errors.Is(err, tt.err) {
			t.Errorf("%s: %d batches, %v; want %d, %v", name, len(b.Batches), err, tt.want, tt.err)
		}
		for i, batch := range b.Batches {
			if batch.Base != tt.after+eventlog.Position(i) || batch.ID[0] != byte(batch.Position()) || err == nil && batch.Check(batch.Records[0].Seq-1) != nil {
				t.Errorf("%s: %+v", name, batch)
			}
		}
	}
}

// TestMissing: a record above the floor cannot have been deleted.
func TestMissing(t *testing.T) {
	for seq, want := range map[int64]error{3: eventlog.ErrCompacted, 4: eventlog.ErrCorrupt, 9: eventlog.ErrCorrupt, 10: eventlog.ErrCompacted} {
		if err := eventlog.Missing(seq, 3, 9); !errors.Is(err, want) {
			t.Errorf("%d: %v", seq, err)
		}
	}
}
