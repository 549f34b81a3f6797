package cluster

import (
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/layout"
)

// Each node of the other cluster calls on several streams at once.
func TestGiveWayToConcurrentCallers(t *testing.T) {
	n := &Node{dir: t.TempDir()}
	r := &rivals{node: n}
	if err := os.Mkdir(filepath.Join(n.dir, filepath.Dir(layout.Claimed)), 0o700); err != nil {
		t.Fatal(err)
	}
	want := r.errClaimed("claimed").Error()
	var callers sync.WaitGroup
	for range 16 {
		callers.Go(func() {
			if err := r.giveWay("claimed"); err.Error() != want {
				t.Errorf("got %q, want %q", err, want)
			}
		})
	}
	callers.Wait()
	if err := r.checkClaimed(); err == nil || err.Error() != want {
		t.Errorf("the next start: %v", err)
	}
}

// A node that has given way must not serve again because its marker cannot be read.
func TestUnreadableClaim(t *testing.T) {
	n := &Node{dir: t.TempDir(), set: &settings{known: true}}
	if err := os.MkdirAll(filepath.Join(n.dir, layout.Claimed), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := (&rivals{node: n}).checkClaimed(); err == nil {
		t.Error("the node starts")
	}
}
