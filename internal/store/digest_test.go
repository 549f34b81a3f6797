package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/eventlog/memlog"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestDigest: the digest of a revision survives later writes, compactions and restarts.
func TestDigest(t *testing.T) {
	disk, random := &memlog.Disk{}, rand.New(rand.NewPCG(1, 2))
	f, was := open(t, disk, Options{}), make(map[int64]Digest)
	for step := range 300 {
		key := fmt.Sprint(random.IntN(10))
		switch revision, compacted := f.Revision(); {
		case step%50 == 49:
			testaid.Must(t, f.stop())
			f = open(t, disk, Options{})
		case step%20 == 19:
			f.compact(max(compacted+1, revision-random.Int64N(3)))
		case step%5 == 4:
			f.delete(key, "9")
		default:
			_, err := f.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{putOp(key, ""), putOp(key+"x", "")}})
			testaid.Must(t, err)
		}
		now, err := f.Digest(0)
		testaid.Must(t, err)
		if _, ok := was[now.Revision]; !ok {
			was[now.Revision] = now
		}
		_, compacted := f.Revision()
		for revision, want := range was {
			if got, err := f.Digest(revision); revision < compacted && !errors.Is(err, ErrCompacted) {
				t.Fatalf("step %d: compacted revision %d: %v", step, revision, err)
			} else if revision >= compacted && got != want {
				t.Fatalf("step %d: %+v, %v, want %+v", step, got, err, want)
			}
			if revision == now.Revision-1 && want.Sum == now.Sum {
				t.Fatalf("step %d: a write has not changed the sum", step)
			}
		}
		if _, err := f.Digest(now.Revision + 1); !errors.Is(err, ErrFutureRev) {
			t.Fatalf("step %d: a future revision: %v", step, err)
		}
	}
}

// Instances of different releases compare their digests.
func TestDigestIsStable(t *testing.T) {
	if got := (&version{main: 1}).hash(); got != 0xe220a8397b1dcdaf {
		t.Errorf("the hash is %x", got)
	}
}
