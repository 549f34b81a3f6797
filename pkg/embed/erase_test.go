package embed

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/storage/wal"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

var realSegment = wal.SegmentSizeBytes // before TestMain lowers it

const deletedValue = "TOPSECRET"

// filesWithDeleted returns the files below dir that contain deletedValue.
func filesWithDeleted(t *testing.T, dir string) (names []string) {
	t.Helper()
	testaid.Must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		if bytes.Contains(content, []byte(deletedValue)) {
			names = append(names, strings.TrimPrefix(path, dir+"/"))
		}
		return err
	}))
	return names
}

// eraseSecrets writes secrets, deletes or overwrites them, and then compacts and defragments
// without waiting for the compaction.
func eraseSecrets(t *testing.T, n clusterNode) {
	t.Helper()
	for i := range 40 {
		testaid.Must(t, errorOf(n.client.Put(testaid.Context(t), fmt.Sprint("secret/", i), strings.Repeat(deletedValue, 1+i*i*i/4))))
		testaid.Must(t, errorOf(n.client.Put(testaid.Context(t), fmt.Sprint("config/", i), strings.Repeat("c", 500))))
	}
	testaid.Must(t, errorOf(n.client.Delete(testaid.Context(t), "secret/", clientv3.WithPrefix())))
	testaid.Must(t, errorOf(n.client.Put(testaid.Context(t), "config/1", deletedValue)))
	last, err := n.client.Put(testaid.Context(t), "config/1", "overwritten")
	testaid.Must(t, err)
	testaid.Must(t, errorOf(n.client.Compact(testaid.Context(t), last.Header.Revision)))
	testaid.Must(t, errorOf(n.client.Defragment(testaid.Context(t), n.Endpoint())))
}

func TestDeletedValuesLeaveDirectory(t *testing.T) {
	t.Parallel()
	dir := testaid.ShortDir(t)
	n := startNode(t, Config{DataDir: dir})
	eraseSecrets(t, n)
	if found := filesWithDeleted(t, dir); found != nil {
		t.Errorf("while the server runs, deleted values are in %v", found)
	}
	testaid.Must(t, n.Close())
	if found := filesWithDeleted(t, dir); found != nil {
		t.Errorf("after it has stopped, deleted values are in %v", found)
	}
}

// TestDeletedValuesLeaveNode: defragmentation erases them from a node's database, and the
// Raft log drops them as docs/purge.md says.
func TestDeletedValuesLeaveNode(t *testing.T) {
	tier.Gate(t)
	small := wal.SegmentSizeBytes
	wal.SegmentSizeBytes = realSegment
	t.Cleanup(func() { wal.SegmentSizeBytes = small })
	cfg := Fixture.Config(testaid.ShortDir(t), 1, 1)
	n := startNode(t, cfg)
	eraseSecrets(t, n)
	if found := filesWithDeleted(t, cfg.DataDir); len(found) != 1 || filepath.Dir(found[0]) != "raft/wal" {
		t.Errorf("deleted values are in %v, want only the Raft log", found)
	}
	filler := make([]byte, 1<<20)
	_, _ = rand.Read(filler) // so that it takes as much in the Raft log
	for range 48 {
		testaid.Must(t, errorOf(n.client.Put(testaid.Context(t), "filler", string(filler))))
	}
	testaid.Must(t, errorOf(n.client.Defragment(testaid.Context(t), n.Endpoint())))
	testaid.Must(t, errorOf(n.client.Delete(testaid.Context(t), "filler")))
	testaid.Must(t, n.Close())
	if found := filesWithDeleted(t, cfg.DataDir); found != nil {
		t.Errorf("after 48 MiB of writes, deleted values are in %v", found)
	}
}
