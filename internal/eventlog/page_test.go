package eventlog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"
)

// row is what a driver stores for a record.
type row struct {
	seq                int64
	header, key, value []byte
}

func rowOf(r *Record) row { return row{r.Seq, AppendHeader(nil, r), r.Key, r.Value} }

func (p *Page) addRow(r row) error { return p.Add(r.seq, r.header, r.key, r.value) }

func TestPageAdd(t *testing.T) {
	var p Page
	for _, r := range []Record{
		{Seq: 1, Kind: KindPut, Key: []byte("a"), Value: []byte("one"), Revision: Revision{Main: 2}, Version: 1, CreateRevision: 2},
		{Seq: 2, Kind: KindPut, Key: []byte("b"), Value: []byte{}},
		{Seq: 3, Kind: KindPut, Key: []byte("c"), Value: bytes.Repeat([]byte{7}, 3*ScanBytes)}, // larger than the page
		{Seq: 4, Kind: KindLeaseGrant, Lease: 7, TTL: 5},
		{Seq: 5, Kind: KindDelete, Key: []byte("a")},
	} {
		stored := rowOf(&r)
		if r.Kind != KindPut {
			stored.value = nil
		}
		stored.key, stored.value = bytes.Clone(stored.key), bytes.Clone(stored.value)
		if err := p.addRow(stored); err != nil {
			t.Fatal(err)
		}
		clear(stored.key) // drivers reuse their memory
		clear(stored.value)
		got := p.records[len(p.records)-1]
		if got.Seq != r.Seq || got.Kind != r.Kind || !bytes.Equal(got.Key, r.Key) || !bytes.Equal(got.Value, r.Value) ||
			(got.Value != nil) != (r.Kind == KindPut) || (got.Key != nil) != (len(r.Key) > 0) || got.Lease != r.Lease {
			t.Errorf("record %d is %+v", r.Seq, got)
		}
	}
	if first := p.records[0]; string(first.Key) != "a" || string(first.Value) != "one" {
		t.Errorf("the first record has become %q=%q", first.Key, first.Value)
	}

	good := rowOf(&Record{Seq: 9, Kind: KindPut, Key: []byte("k"), Value: []byte("v")})
	for name, change := range map[string]func(*row){
		"no header":     func(r *row) { r.header = nil },
		"another seq":   func(r *row) { r.seq++ },
		"another key":   func(r *row) { r.key = []byte("l") },
		"another value": func(r *row) { r.value = []byte("w") },
		"no value":      func(r *row) { r.value = nil },
	} {
		bad := good
		change(&bad)
		if err := p.addRow(bad); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v, want ErrCorrupt", name, err)
		}
	}
}

// TestEachPage: records are read with and without reading ahead, up to the end, and up
// to an error.
func TestEachPage(t *testing.T) {
	const through = 20_000 // of small records: several pages
	stored := make([]row, through)
	for i := range stored {
		stored[i] = rowOf(&Record{Seq: int64(i + 1), Kind: KindDelete, Key: []byte{byte(i)}})
	}
	refused := errors.New("refused")
	for _, ahead := range []bool{false, true} {
		var using atomic.Bool         // a page is in use
		beside := make(chan struct{}) // whoever reads ahead meets the one that uses a page
		reads := 0
		begin := func(ctx context.Context, from int64) error {
			switch {
			case from == 0: // nothing is in use yet
			case ahead:
				select {
				case beside <- struct{}{}:
				case <-ctx.Done():
					return ctx.Err()
				}
			case using.Load():
				return errors.New("a page is in use")
			}
			return nil
		}
		read := func(ctx context.Context, p *Page, from int64) error {
			if err := begin(ctx, from); err != nil {
				return err
			}
			reads++
			for seq := max(from, 1); seq <= through && !p.Full(); seq++ {
				if err := p.addRow(stored[seq-1]); err != nil {
					return err
				}
			}
			return ctx.Err()
		}
		next, pages := int64(1), 0
		use := func(records []Record) error {
			using.Store(true)
			defer using.Store(false)
			pages++
			for _, r := range records {
				if r.Seq != next || !bytes.Equal(r.Key, []byte{byte(r.Seq - 1)}) {
					t.Fatalf("record %d with key %x where %d belongs", r.Seq, r.Key, next)
				}
				next++
			}
			if ahead && next <= through {
				select {
				case <-beside:
				case <-time.After(time.Minute):
					return errors.New("the next page is not read meanwhile")
				}
			}
			return nil
		}
		only := func() bool { return ahead }
		if err := EachPage(t.Context(), through, read, only, use); err != nil || next != through+1 {
			t.Errorf("ahead %v: %v, up to record %d", ahead, err, next-1)
		}
		if pages < 4 || reads != pages {
			t.Errorf("ahead %v: %d pages in %d reads", ahead, pages, reads)
		}
		if err := EachPage(t.Context(), through, read, only, func([]Record) error { return refused }); !errors.Is(err, refused) {
			t.Errorf("ahead %v: a page that is refused: %v", ahead, err)
		}
		next = 1
		failing := func(ctx context.Context, p *Page, from int64) error {
			if from > through/2 {
				return cmp.Or(begin(ctx, from), ErrCorrupt)
			}
			return read(ctx, p, from)
		}
		if err := EachPage(t.Context(), through, failing, only, use); !errors.Is(err, ErrCorrupt) || next < through/4 {
			t.Errorf("ahead %v: a page that cannot be read: %v, after record %d", ahead, err, next-1)
		}
	}
}
