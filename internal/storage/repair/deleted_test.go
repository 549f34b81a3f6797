package repair_test

import (
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/embed"
)

// TestEarlierVersionOfDeletedKey follows the advice for a key whose newest value is beyond repair.
func TestEarlierVersionOfDeletedKey(t *testing.T) {
	dir := stopped(t)
	s, _, err := start(t, embed.Config{DataDir: dir})
	testaid.Must(t, err)
	put, err := connect(t, s).Put(t.Context(), key(2), value(9))
	testaid.Must(t, err)
	testaid.Must(t, s.Close())
	flip(t, dir, db, mark(9), 0, garbage...)
	contains(t, succeeds(t, "repair", "--data-dir="+dir), "deletes the object's dependents", "a server on a copy of the original files")

	originals, err := filepath.Glob(filepath.Join(dir, "before-repair-*"))
	testaid.Must(t, err)
	s, _, err = start(t, embed.Config{DataDir: clone(t, originals[0])})
	testaid.Must(t, err)
	got, err := connect(t, s).Get(t.Context(), key(2), clientv3.WithRev(put.Header.Revision-1))
	testaid.Must(t, err)
	testaid.Must(t, s.Close())
	if len(got.Kvs) != 1 || string(got.Kvs[0].Value) != value(2) {
		t.Errorf("the original files have %v", got.Kvs)
	}

	dir = stopped(t)
	if out := succeeds(t, "repair", "--data-dir="+dir, "--bump-revision=1000"); strings.Contains(out, "dependents") {
		t.Errorf("no key is deleted, but:\n%s", out)
	}
}
