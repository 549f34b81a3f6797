package sqlite

import (
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// TestDefragmentInSteps: moving many pages leaves only a little in the WAL at any time, so no fsync has much to write.
func TestDefragmentInSteps(t *testing.T) {
	t.Parallel()
	l, err := Open(t.Context(), Options{Dir: t.TempDir(), Synchronous: UnsafeLosesAcknowledgedWritesOnPowerCut})
	succeeds(t, err)
	defer l.Close()
	const puts, size = 400, 63_000
	appendPuts(t, l, puts, size)
	succeeds(t, l.step(t.Context(), func(func() bool) error { return l.writer.exec("DELETE FROM log WHERE seq <= ?", int64(puts/2)) }))
	succeeds(t, l.Checkpoint(t.Context()))

	l.writer.waiting.Add(1) // each transaction ends at its first check of the time, however fast the machine is
	defer l.writer.waiting.Add(-1)
	var most int64
	l.writerDo(t, func() {
		l.writer.onCommit = func(commit func() error) error {
			most = max(most, (l.wal.frames.Load()-l.wal.copied.Load())*frameSize)
			return commit()
		}
	})
	succeeds(t, l.Defragment(t.Context(), eventlog.Erase))
	if free := l.Stats().FreePages; most == 0 || most > 2*walStep || free > 0 {
		t.Errorf("up to %d bytes waited for a checkpoint, and %d pages are free", most, free)
	}
}
