// Package etcdtest has the client calls that tests of several packages share.
package etcdtest

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/keelson-io/keelson/internal/testaid"
)

// Connect returns a quiet client that is closed when the test ends or is aborted.
func Connect(t *testing.T, cfg clientv3.Config) *clientv3.Client {
	t.Helper()
	cfg.Logger = zap.NewNop()
	running := testaid.UntilAbort(t)
	cfg.Context = cmp.Or(cfg.Context, running) // for the login
	c, err := clientv3.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	disconnect := sync.OnceFunc(func() { _ = c.Close() })
	context.AfterFunc(running, disconnect)
	t.Cleanup(disconnect)
	return c
}

// PutSome puts keys and returns the revision after that.
func PutSome(t *testing.T, c *clientv3.Client, keys ...string) int64 {
	t.Helper()
	var revision int64
	for _, key := range keys {
		resp, err := c.Put(testaid.Context(t), key, strings.Repeat(key, 100))
		if err != nil {
			t.Fatal(err)
		}
		revision = resp.Header.Revision
	}
	return revision
}

// EnableUsers adds root, with the password pw, and these users, and enables them.
func EnableUsers(t *testing.T, c *clientv3.Client, users ...string) {
	t.Helper()
	var errs []error
	for _, user := range append(users, "root") {
		_, err := c.UserAdd(testaid.Context(t), user, "pw")
		errs = append(errs, err)
	}
	_, granted := c.UserGrantRole(testaid.Context(t), "root", "root")
	_, enabled := c.AuthEnable(testaid.Context(t))
	if err := errors.Join(append(errs, granted, enabled)...); err != nil {
		t.Fatal(err)
	}
}

// AwaitNames waits until all of so many nodes have made themselves known.
func AwaitNames(ctx context.Context, t *testing.T, c *clientv3.Client, size int) {
	t.Helper()
	for known := 0; known != size; time.Sleep(20 * time.Millisecond) { // without a pause, the polls starve the nodes
		list, err := c.MemberList(ctx)
		if err != nil || len(list.Members) != size {
			t.Fatalf("MemberList: %v, %v, want %d members", list, err, size)
		}
		known = 0
		for _, m := range list.Members {
			if m.Name != "" && len(m.ClientURLs) > 0 {
				known++
			}
		}
	}
}

// OpRange wraps r for a transaction.
func OpRange(r *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}
