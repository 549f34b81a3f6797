package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// TestDeniedIsNotDamage: a sound node must not be discarded because a file has the wrong owner or mode.
func TestDeniedIsNotDamage(t *testing.T) {
	for _, pattern := range []string{"cluster-node", "raft", "raft/node.json", "raft/members-*", "raft/wal", "raft/wal/*.wal", "keelson.db-wal"} {
		t.Run(pattern, func(t *testing.T) {
			dir := t.TempDir()
			if err := restore(t, dir, "a", twoNodes, keys{1, "v"}, false); err != nil {
				t.Fatal(err)
			}
			id, _, err := raftlog.Identify(dir)
			err = errors.Join(err, os.WriteFile(filepath.Join(dir, "keelson.db-wal"), nil, 0o600))
			files, _ := filepath.Glob(filepath.Join(dir, pattern))
			if err != nil || len(files) == 0 {
				t.Fatalf("files %v: %v", files, err)
			}
			if err := os.Chmod(files[0], 0); err != nil {
				t.Fatal(err)
			}
			defer func() { _ = os.Chmod(files[0], 0o700) }() // so that it can be removed
			done := make(chan struct{})
			go func() {
				defer close(done)
				runtime.LockOSThread() // never unlocked, so the thread without root's capabilities exits
				if err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &new([2]unix.CapUserData)[0]); err != nil {
					t.Error(err)
					return
				}
				if r, err := Place(dir).Check(t.Context(), nil); !errors.Is(err, fs.ErrPermission) {
					t.Errorf("Check: %+v, %v; want a permission error", r, err)
				}
				log, err := raftlog.Open(t.Context(), raftlog.Options{Dir: dir, Cluster: id.Cluster, ID: id.Node, Logger: testaid.NoLog()})
				if err == nil {
					err = log.Close()
				}
				if errors.Is(err, eventlog.ErrCorrupt) {
					t.Errorf("Open: %v", err)
				}
			}()
			<-done
		})
	}
}
