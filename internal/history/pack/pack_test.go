package pack

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/segment"
	"github.com/keelson-io/keelson/internal/testaid"
)

// contents returns the records of a pack.
func contents(t *testing.T, data []byte) (records []eventlog.Record, err error) {
	p, err := Open(File{
		Size: int64(len(data)), Decoder: new(segment.Decoder), Until: math.MaxInt64, Damaged: func(err error) error { return err },
		ReadAt: func(offset, length int64) ([]byte, error) { return data[offset : offset+length], nil },
	})
	if err != nil {
		return nil, err
	}
	var values Values
	err = Scan(t.Context(), []*Pack{p}, Everything, nil, func(key string, versions []Version) error {
		for _, v := range slices.Backward(versions) { // against the direction of the deltas
			r, err := values.Read(&v)
			if err != nil {
				return err
			}
			r.Key, r.Value = []byte(key), bytes.Clone(r.Value)
			records = append(records, r)
		}
		return nil
	})
	slices.SortFunc(records, func(a, b eventlog.Record) int { return cmp.Compare(a.Seq, b.Seq) })
	return records, errors.Join(err, p.Tallies(func(Tally) {}))
}

func sample(t testing.TB, n int64) (records []eventlog.Record, data []byte) {
	var payload []byte
	for seq := range n {
		r := eventlog.Record{
			Seq: seq, Position: 7, Kind: eventlog.KindDelete, Revision: eventlog.Revision{Main: seq + 2, Sub: seq % 3},
			Key: fmt.Append(nil, "/registry/pods/shop/web-", seq%(n/5)), Time: 1_800_000_000 - seq%4,
		}
		if seq%7 > 0 {
			r.Kind, r.CreateRevision, r.Version, r.Lease = eventlog.KindPut, 2, seq, -seq<<40
			r.Value = bytes.Repeat(fmt.Append(nil, "a value of ", seq%11), int(seq%13))
		}
		records, payload = append(records, r), segment.Append(payload, &r)
	}
	var values bytes.Buffer
	data, err := FromSegment(&values, payload)
	data = append(data, values.Bytes()...)
	testaid.Must(t, err)
	return records, data
}

func TestRoundTrip(t *testing.T) {
	want, data := sample(t, 20_000) // several blocks of each kind
	if got, err := contents(t, data); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%d of %d records, or others: %v", len(got), len(want), err)
	}
}

func TestDamage(t *testing.T) {
	_, data := sample(t, 20)
	for i := range data {
		flipped := bytes.Clone(data)
		flipped[i] ^= 1
		for _, damaged := range [][]byte{flipped, data[:i]} {
			if _, err := contents(t, damaged); !errors.Is(err, eventlog.ErrCorrupt) {
				t.Fatalf("byte %d: %v", i, err)
			}
		}
	}
}

// FuzzBlocks gives the decoders blocks with valid checksums.
func FuzzBlocks(f *testing.F) {
	seed := newBuilder()
	seed.add("key", Version{Revision: 2, Size: 5}, &eventlog.Record{Value: []byte("value")})
	seed.add("key", Version{Revision: 3, Last: 5, Thinned: 2}, &eventlog.Record{})
	seed.endKey()
	f.Add(seed.index.open, seed.values.open)
	f.Fuzz(func(t *testing.T, index, values []byte) {
		b := newBuilder()
		b.key, b.index, b.values = "key", section{open: index, versions: 2}, section{open: values, versions: 2}
		if _, err := contents(t, b.finish()); err != nil && !errors.Is(err, eventlog.ErrCorrupt) {
			t.Error(err)
		}
	})
}
