// Package nodetest has helpers for tests that run whole servers in their own process.
package nodetest

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/storage/objstore"
	"github.com/keelson-io/keelson/internal/testaid"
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
// is there besides their records.
func BackupsIn(t *testing.T, dir string) (found, others []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), "keelson-") && strings.HasSuffix(e.Name(), ".db") {
			found = append(found, e.Name())
		} else if !lineage.IsRecord(e.Name()) {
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
