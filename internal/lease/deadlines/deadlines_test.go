package deadlines

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"
)

func TestNew(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		leases []Lease
		want   []Run
	}{
		"nothing":                 {nil, nil},
		"only renewed":            {[]Lease{{1, 0}}, nil},
		"similar ages":            {[]Lease{{9, 71 * s}, {1, 100 * s}, {4, 90 * s}}, []Run{{1, 9, 71 * s}}},
		"an interval apart":       {[]Lease{{1, 100 * s}, {4, 80 * s}, {9, 70 * s}}, []Run{{1, 4, 80 * s}, {9, 9, 70 * s}}},
		"a renewed one between":   {[]Lease{{1, 100 * s}, {2, 0}, {3, 100 * s}}, []Run{{1, 1, 100 * s}, {3, 3, 100 * s}}},
		"an older one after it":   {[]Lease{{1, 40 * s}, {2, 900 * s}}, []Run{{1, 1, 40 * s}, {2, 2, 900 * s}}},
		"fractions round down":    {[]Lease{{1, 41*s - 1}}, []Run{{1, 1, 40 * s}}},
		"a lease without a grant": {[]Lease{{0, 0}, {1, 40 * s}}, []Run{{1, 1, 40 * s}}},
	} {
		if got := New(7, c.leases); got.Term != 7 || !slices.Equal(got.Runs, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

// TestNeverOlder: no lease is recorded as older than it is, however many there are and wherever the data is cut off.
func TestNeverOlder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, count := range []int{1, 50, 10 * maxRuns} {
		var leases []Lease
		for seq := int64(0); len(leases) < count; {
			seq += 1 + random.Int64N(1000)
			leases = append(leases, Lease{seq, time.Duration(random.IntN(3)*random.IntN(100)) * time.Second})
		}
		whole := New(1<<63, leases)
		data := whole.Encode()
		if got := Decode(append(slices.Clone(data), 0, 0, 0, 0)); !reflect.DeepEqual(got, whole) || len(whole.Runs) > maxRuns {
			t.Fatalf("%d runs come back as %d", len(whole.Runs), len(got.Runs))
		}
		for _, size := range []int{len(data), random.IntN(len(data)), random.IntN(len(data))} {
			c := Decode(data[:size])
			for _, l := range leases {
				if got := c.Age(l.Seq); got > l.Age || size == len(data) && count < maxRuns && got <= l.Age-Interval {
					t.Fatalf("%d of %d bytes: a lease of %v is %v old", size, len(data), l.Age, got)
				}
			}
		}
	}
}

// TestStoredFormat pins the bytes, which are in the log.
func TestStoredFormat(t *testing.T) {
	c := Checkpoint{Term: 300, Runs: []Run{{5, 7, time.Minute}, {9, 9, 30 * time.Second}}}
	if got, want := string(c.Encode()), "\xac\x02\x05\x02\x3c\x02\x00\x1e"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(New(3, []Lease{{1, time.Hour}, {500, time.Minute}}).Encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		if c := Decode(data); len(c.Runs) > len(data)/3 {
			t.Errorf("%d runs from %d bytes", len(c.Runs), len(data))
		}
	})
}
