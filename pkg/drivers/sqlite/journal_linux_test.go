package sqlite

import (
	"testing"

	"golang.org/x/sys/unix"
)

// TestJournalGrowsInSteps: few entries make the file system allocate blocks, and no step overwrites an entry.
func TestJournalGrowsInSteps(t *testing.T) {
	l := mustOpen(t, t.TempDir())
	defer l.Close()
	const entries = 60
	holes := map[int64]bool{}
	for position := range int64(entries) {
		journalPut(t, l, position+1, false)
		hole, err := l.journal.file.Seek(0, unix.SEEK_HOLE)
		succeeds(t, err)
		holes[hole] = true
	}
	j, err := readJournal(l.path+journalSuffix, journaledVersion, 0)
	if len(holes) > 2 || len(j.Batches) != entries || err != nil {
		t.Errorf("the journal has grown %d times, and has %d of %d batches: %v", len(holes), len(j.Batches), entries, err)
	}
}
