package sqlite

import (
	"errors"
	"os"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// TestWALRemovedWhileOpen: Close saves the writes of a WAL that was removed. If it cannot
// trust the WAL, the next Open refuses instead of starting without them.
func TestWALRemovedWhileOpen(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name               string
		journaled, suspect bool
	}{{name: "quiet"}, {name: "busy", journaled: true}, {name: "failed before", suspect: true}} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			l := mustOpen(t, dir)
			appendPuts(t, l, 1, 10)
			if tt.journaled {
				journalPut(t, l, 2, true)
				journalPut(t, l, 3, false)
			}
			want := int64(1)
			if tt.journaled {
				want = 3
			}
			if tt.suspect {
				l.stop(errors.New("injected fault"))
			}
			if err := errors.Join(os.Remove(l.path+"-wal"), os.Remove(l.path+"-shm")); err != nil {
				t.Fatal(err)
			}
			l.backgroundError(l.checkFiles(), checkpointFailed)
			<-l.Failed()
			_ = l.Close()

			l, err := Open(t.Context(), Options{Dir: dir})
			if tt.suspect && errors.Is(err, eventlog.ErrCorrupt) {
				return // it opens only if a checkpoint came before the fault
			}
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			if got := l.head.position.Load(); got != want {
				t.Errorf("the log opens at position %d, want %d", got, want)
			}
		})
	}
}
