package memberfile

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
)

// TestEditsOverlap: a node applies a change of the members while it stops for a recovery. Otherwise it would stop for it again.
func TestEditsOverlap(t *testing.T) {
	for range 20 {
		dir, at := t.TempDir(), time.Unix(1_800_000_000, 0)
		testaid.Must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, layout.Seat)), 0o700))
		var both sync.WaitGroup
		var errs [2]error
		both.Go(func() { errs[0] = Take(system.Host{}, dir, []string{"https://b"}, roster.Roster{}) })
		both.Go(func() { errs[1] = Yield(dir, at) })
		both.Wait()
		if s := Load(dir); !s.Yielded.Equal(at) || len(s.PeerURLs) != 1 {
			t.Fatalf("%+v: %v", s, errs)
		}
	}
}
