package delta

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func roundTrip(t *testing.T, base, target []byte) int {
	t.Helper()
	d := new(Encoder).Append(nil, base, target)
	if got, err := Apply(nil, base, d); err != nil || !bytes.Equal(got, target) {
		t.Fatalf("the delta gives %d bytes and %v, want %d bytes", len(got), err, len(target))
	}
	return len(d)
}

// TestSize: a delta costs about as much as its edits, in random and in repetitive data.
func TestSize(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var noise, list []byte
	for i := range 10_000 {
		list = fmt.Appendf(list, `{"group":"apps","health":{"status":"Healthy"},"kind":"Deployment","name":"web-%d","status":"Synced"},`, i)
		noise = fmt.Appendf(noise, "%x", random.Uint64())
	}
	for _, base := range [][]byte{noise, list} {
		for edits := 1; edits < 30; edits++ {
			target := bytes.Clone(base)
			for range edits {
				at := random.IntN(len(target) - 500)
				target = slices.Replace(target, at, at+random.IntN(500), []byte("changed")...)
			}
			if size := roundTrip(t, base, target); size > 100*edits {
				t.Errorf("%d edits in %.20s take %d bytes", edits, base, size)
			}
		}
	}
}

func FuzzDelta(f *testing.F) {
	f.Add([]byte(strings.Repeat("a long line of text, ", 9)), []byte(strings.Repeat("a long line of prose, ", 9)))
	f.Add([]byte{}, []byte{0, 2, 1})
	f.Fuzz(func(t *testing.T, base, target []byte) {
		roundTrip(t, base, target)
		if _, err := Apply(nil, base, target); err != nil && !errors.Is(err, ErrInvalid) {
			t.Error(err)
		}
	})
}
