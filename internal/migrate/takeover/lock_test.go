package takeover

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/testaid"
)

// TestCloseUnlocks: a child that is being started holds a copy of every descriptor.
func TestCloseUnlocks(t *testing.T) {
	f := &file{path: t.TempDir() + "/state.db"}
	testaid.Must(t, f.acquire())
	inherited, err := unix.Dup(int(f.lock.Fd()))
	testaid.Must(t, err)
	defer unix.Close(inherited)
	testaid.Must(t, f.Close())
	testaid.Must(t, f.acquire())
	testaid.Must(t, f.Close())
}
