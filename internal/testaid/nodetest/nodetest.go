// Package nodetest has helpers for tests that run whole servers in their own process. Unlike embedtest,
// it does not import embed, so the tests inside that package can use it.
package nodetest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clustertest"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// CloseNodes stops nodes one after the other. The last ones have no majority, so their writes may be interrupted.
func CloseNodes[N io.Closer](t *testing.T, nodes ...N) {
	t.Helper()
	for _, n := range nodes {
		if err := n.Close(); err != nil && !errors.Is(err, raftlog.ErrInterrupted) {
			t.Fatal(err)
		}
	}
}

// BackupsIn returns the backups in a directory, the oldest first, and what else
// is there besides their records and beacons.
func BackupsIn(t *testing.T, dir string) (found, others []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), "keelson-") && strings.HasSuffix(e.Name(), ".db") {
			found = append(found, e.Name())
		} else if !lineage.IsRecord(e.Name()) && !strings.HasSuffix(e.Name(), ".running") {
			others = append(others, e.Name())
		}
	}
	slices.SortFunc(found, func(a, b string) int {
		return strings.Compare(a[strings.LastIndex(a, "-"):], b[strings.LastIndex(b, "-"):])
	})
	return found, others
}

// AwaitShipped waits until the backup in dir can restore a revision, and returns its timelines.
func AwaitShipped(t *testing.T, dir string, revision int64) (timelines []continuous.Timeline) {
	t.Helper()
	testaid.Eventually(t, fmt.Sprint("revision ", revision, " is shipped"), func() bool {
		b, err := continuous.Open(t.Context(), objstore.Directory(dir), agekey.Keys{})
		if err == nil {
			timelines, err = b.Timelines(t.Context())
		}
		last := len(timelines) - 1
		return err == nil && len(timelines[last].FullCopies) > 0 && timelines[last].Newest.Revision >= revision
	})
	return timelines
}

// Metrics returns what /metrics shows at a unix:// endpoint.
func Metrics(t *testing.T, endpoint string) string {
	t.Helper()
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", strings.TrimPrefix(endpoint, "unix://"))
	}}
	defer transport.CloseIdleConnections()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://keelson/metrics", http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

// AwaitLeader waits until all nodes know the same leader, and returns it and another node.
func AwaitLeader[N any](t *testing.T, nodes []N, status func(N) raftlog.Status) (leader, follower N) {
	t.Helper()
	return clustertest.Leader(t, nodes, func(n N) bool {
		own := status(n)
		disputed := slices.ContainsFunc(nodes, func(other N) bool { return status(other).Leader != own.Leader })
		return own.Leads && own.Leader != 0 && !disputed && status(n).Leads
	})
}
