package store

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/memlog"
)

// putAs puts a key as a user who may write it.
func (f *fixture) putAs(user, key string, size int) error {
	_, err := f.Put(f.as(user, key, true), &pb.PutRequest{Key: []byte(key), Value: make([]byte, size)})
	return err
}

// withNeighbour is withUsers, and adds v, who may write from b to c.
func (f *fixture) withNeighbour() {
	f.t.Helper()
	f.withUsers()
	f.manage(
		func(s *auth.State) ([]eventlog.Record, error) { return s.AddUser("v", nil, false) },
		func(s *auth.State) ([]eventlog.Record, error) { return s.AddRole("s") },
		func(s *auth.State) ([]eventlog.Record, error) {
			return s.GrantPermission("s", &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte("b"), RangeEnd: []byte("c")})
		},
		func(s *auth.State) ([]eventlog.Record, error) { return s.GrantRole("v", "s") },
	)
}

// TestUserQuota: one user overwrites a key until its quota is used up. Others can still
// write, and after a compaction this user can write again.
func TestUserQuota(t *testing.T) {
	disk := &memlog.Disk{}
	opt := Options{UserQuotaBytes: 16 << 10}
	f, other := open(t, disk, opt), open(t, disk, opt)
	f.withNeighbour()
	if err := other.Fence(t.Context()); err != nil {
		t.Fatal(err)
	}
	logger, lines := test.NewNullLogger()
	f.opt.Logger = logrus.NewEntry(logger)
	taken := 0
	for ; taken < 100; taken++ {
		through := f
		if taken%2 == 1 { // another instance counts these bytes too
			through = other
		}
		if err := through.putAs("u", "a", 1000); err != nil {
			if !errors.Is(err, ErrNoSpace) {
				t.Fatal(err)
			}
			break
		}
	}
	if want := (16<<10 - 1) / (1000 + 1 + putOverhead); taken != want {
		t.Errorf("%d values of 1000 bytes were taken, want %d", taken, want)
	}
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("a1"), Value: make([]byte, 1000)}}}
	nested := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: []*pb.RequestOp{put}}}}
	for _, r := range []*pb.TxnRequest{{Success: []*pb.RequestOp{put}}, {Failure: []*pb.RequestOp{put}}, {Success: []*pb.RequestOp{nested}}} {
		if _, err := f.Txn(f.as("u", "a1", true), r); !errors.Is(err, ErrNoSpace) {
			t.Errorf("txn %v: %v", r, err)
		}
	}
	for range 3 {
		if err := f.putAs("u", "a", 1000); !errors.Is(err, ErrNoSpace) {
			t.Errorf("one more: %v", err)
		}
	}
	if n := len(lines.AllEntries()); n != 1 || lines.LastEntry().Data["user"] != "u" {
		t.Errorf("%d lines in the log, want one about u: %v", n, lines.LastEntry())
	}
	if err := errors.Join(f.putAs("v", "b", 1000), f.putAs("root", "a", 1000)); err != nil || len(f.Alarms()) != 0 {
		t.Errorf("others: %v, alarms %v", err, f.Alarms())
	}
	usages := f.Usages()
	if len(usages) != 2 || usages[0].User != "u" || usages[0].Key != "a" || usages[0].End != "b" || usages[0].Bytes != int64(taken+1)*(1000+1+putOverhead) || usages[1].Bytes != 1000+1+putOverhead {
		t.Errorf("usages: %+v", usages)
	}
	if _, err := f.DeleteRange(f.as("u", "a", true), &pb.DeleteRangeRequest{Key: []byte("a")}); err != nil {
		t.Errorf("a delete: %v", err)
	}
	rev, _ := f.Revision()
	if _, err := f.Compact(auth.Internal(t.Context()), &pb.CompactionRequest{Revision: rev, Physical: true}); err != nil {
		t.Fatal(err)
	}
	if err := f.putAs("u", "a", 1000); err != nil {
		t.Errorf("after a compaction: %v", err)
	}
}

// TestUserLeases: a user who never revokes leases gets no more of them, on any instance
// and after a restart. Others do, and so does this user when one has ended.
func TestUserLeases(t *testing.T) {
	disk := &memlog.Disk{}
	opt := Options{UserLeases: 3}
	f := open(t, disk, opt)
	f.withNeighbour()
	grant := func(f *fixture, user string) (int64, error) {
		r, err := f.LeaseGrant(f.as(user, map[string]string{"u": "a", "v": "b"}[user], false), 0, 60)
		if err != nil {
			return 0, err
		}
		return r.ID, nil
	}
	var last int64
	for range opt.UserLeases {
		var err error
		if last, err = grant(f, "u"); err != nil {
			t.Fatal(err)
		}
	}
	again := open(t, disk, opt)
	logger, lines := test.NewNullLogger()
	f.opt.Logger, again.opt.Logger = logrus.NewEntry(logger), logrus.NewEntry(logger)
	for range 2 {
		for _, through := range []*fixture{f, again} {
			if _, err := grant(through, "u"); !errors.Is(err, ErrTooManyLeases) {
				t.Errorf("one more: %v", err)
			}
		}
	}
	if n := len(lines.AllEntries()); n != 2 || lines.LastEntry().Data["user"] != "u" { // one of each instance
		t.Errorf("%d lines in the log", n)
	}
	if _, err := grant(f, "v"); err != nil {
		t.Errorf("another user: %v", err)
	}
	if n := f.LeasesOf("u"); n != opt.UserLeases {
		t.Errorf("%d leases", n)
	}
	if err := f.LeaseExpire(auth.Internal(t.Context()), last); err != nil {
		t.Fatal(err)
	}
	if _, err := grant(f, "u"); err != nil {
		t.Errorf("after one has ended: %v", err)
	}
}

// TestUserQuotaForChanges: when a quota has no space for new keys, existing keys can
// still be changed.
func TestUserQuotaForChanges(t *testing.T) {
	f := open(t, &memlog.Disk{}, Options{UserQuotaBytes: 64 << 10})
	f.withUsers()
	keys := 0
	for ; keys < 100 && f.putAs("u", fmt.Sprint("a", keys), 1000) == nil; keys++ {
	}
	if used := f.Usages()[0].Bytes; used > 56<<10 || used < 54<<10 {
		t.Errorf("%d keys with %d bytes were taken", keys, used)
	}
	changes := 0
	for ; changes < 100 && f.putAs("u", "a0", 1000) == nil; changes++ {
	}
	if used := f.Usages()[0].Bytes; changes < 5 || used > 64<<10 {
		t.Errorf("%d changes were taken, up to %d bytes", changes, used)
	}
}

// TestNoUserQuota: without the option, users have no quota.
func TestNoUserQuota(t *testing.T) {
	f := open(t, &memlog.Disk{}, Options{})
	f.withUsers()
	if err := f.putAs("u", "a", 1<<20); err != nil || f.Usages() != nil {
		t.Errorf("%v, usages %v", err, f.Usages())
	}
}

// TestBytesBetween: the size of a range is the sum of its versions after any puts,
// deletes and compactions, and the same after the log is loaded again.
func TestBytesBetween(t *testing.T) {
	disk := &memlog.Disk{}
	f := open(t, disk, Options{})
	sum := func(st *state, from, to string) (n int64) {
		st.keys.Ascend(from, func(e *entry) bool {
			if to != "" && e.key >= to {
				return false
			}
			for _, v := range append(e.older[:len(e.older):len(e.older)], e.last) {
				n += putOverhead + int64(len(e.key)) + int64(max(v.size, 0))
			}
			return true
		})
		return n
	}
	rng := rand.New(rand.NewPCG(1, 2))
	for i := range 3000 {
		key := fmt.Sprint(rng.IntN(300))
		if rng.IntN(4) == 0 {
			f.delete(key, "")
		} else {
			f.put(key, string(bytes.Repeat([]byte("v"), rng.IntN(50))))
		}
		if i%700 == 600 {
			rev, _ := f.Revision()
			f.compact(rev - 100)
		}
		if i%100 == 0 {
			from, to := fmt.Sprint(rng.IntN(300)), []string{"", "7"}[rng.IntN(2)]
			if to != "" && from > to {
				from = ""
			}
			if got, want := f.current().bytesBetween(from, to), sum(f.current(), from, to); got != want {
				t.Fatalf("after %d changes %q to %q holds %d, want %d", i, from, to, got, want)
			}
		}
	}
	rev, _ := f.Revision()
	f.compact(rev)
	if got, want := open(t, disk, Options{}).current().bytesBetween("", ""), f.current().bytesBetween("", ""); got != want {
		t.Errorf("after reading the log: %d, want %d", got, want)
	}
}
