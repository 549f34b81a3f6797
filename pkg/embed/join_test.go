package embed

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/pkg/listen"
)

// join starts a node that joins, and returns what Start returns, once it does.
func join(ctx context.Context, t *testing.T, cfg Config) (*test.Hook, <-chan error) {
	t.Helper()
	logger, hook := test.NewNullLogger()
	cfg.Logger = logrus.NewEntry(logger)
	started := make(chan error, 1)
	go func() {
		s, err := Start(ctx, cfg)
		if err == nil {
			t.Cleanup(func() { _ = s.Close() }) // the others may be gone
		}
		started <- err
	}()
	return hook, started
}

// awaitReason waits until an error with text is logged.
func awaitReason(t *testing.T, hook *test.Hook, text string) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		for _, e := range hook.AllEntries() {
			if err, _ := e.Data[logrus.ErrorKey].(error); err != nil && strings.Contains(err.Error(), text) {
				return
			}
		}
	}
	t.Fatalf("%q is not logged within a minute", text)
}

// TestJoinWaits: a node that joins waits for the cluster, whose nodes may be
// started after it, and is told what is missing.
func TestJoinWaits(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cfg := nodeConfig(dir, 1, ClusterStateNew, 1)
	first := readyNodes(t, cfg)[0]
	addLearner(t, first, dir, 2) // beforehand: a node that is no member soon gives up
	closeNodes(t, first)
	hook, started := join(ctx, t, nodeConfig(dir, 2, ClusterStateExisting, 1, 2))
	awaitReason(t, hook, "no node in --initial-cluster has answered")
	startNode(t, cfg)
	if err := <-started; err != nil {
		t.Errorf("Start: %v", err)
	}
}

// TestJoinWithoutQuorum: a node that joins a cluster without a leader logs that,
// and can be stopped.
func TestJoinWithoutQuorum(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	startNode(t, nodeConfig(dir, 1, ClusterStateNew, 1, 2))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	hook, started := join(ctx, t, nodeConfig(dir, 3, ClusterStateExisting, 1, 3))
	awaitReason(t, hook, "which takes a leader")
	awaitReason(t, hook, "no answer within 5s")
	cancel()
	if err := <-started; !errors.Is(err, context.Canceled) {
		t.Errorf("Start: %v", err)
	}
}

// TestJoinRefused: a node that nobody has added does not wait for ever.
func TestJoinRefused(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	startNode(t, nodeConfig(dir, 1, ClusterStateNew, 1))
	began := time.Now()
	_, err := Start(t.Context(), nodeConfig(dir, 2, ClusterStateExisting, 1, 2))
	if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "etcdctl member add") {
		t.Errorf("Start: %v", err)
	}
	if took := time.Since(began); took < listen.Patience {
		t.Errorf("Start returns after %v, and systemd gives up", took)
	}
}
