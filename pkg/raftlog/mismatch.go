package raftlog

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
)

// walCheckInterval is how often the WAL is checked for removal. Until that is detected,
// entries go to an unlinked file.
const walCheckInterval = 2 * time.Second

// checkSameWrites returns an eventlog.ErrCorrupt if the database's newest batch cannot come
// from this Raft log. Positions alone do not show that a database belongs to another store.
func (d *disk) checkSameWrites(local *sqlite.Log) error {
	if d.begun == nil && d.marked != firstIndex { // the batch's entry may be before the mark
		return nil
	}
	at, id, err := local.NewestBatch()
	if errors.Is(err, eventlog.ErrCorrupt) {
		return nil // Load reports it, if it matters
	}
	if err != nil {
		return err
	}
	_, entries, _, err := d.everything()
	if log := (Inspection{Durable: d.begun, entries: entries}); err != nil || !log.Contradicts(at, id[:]) {
		return err
	}
	return hints.WrongCopy.Errorf("%w: the database and the Raft log %s have different writes at position %d, so one of them comes from another cluster or server",
		eventlog.ErrCorrupt, d.dir, at)
}

// watchWAL returns an error when the WAL's newest file has been removed, and nil when ctx ends.
func (d *disk) watchWAL(ctx context.Context) error {
	ticker := time.NewTicker(walCheckInterval)
	defer ticker.Stop()
	for seen := ""; ; {
		// Other errors, such as too many open files, say nothing about the WAL.
		if newest, err := d.newestFile(); err == nil || errors.Is(err, fs.ErrNotExist) {
			if newest == "" || newest < seen {
				return hints.Damaged.Errorf("somebody has removed the Raft log in %s, so this node cannot store writes", d.walDir())
			}
			seen = newest
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// newestFile returns the name of the WAL's newest file, or "". Names sort by age.
func (d *disk) newestFile() (name string, err error) {
	d.walMu.Lock()
	defer d.walMu.Unlock()
	files, err := os.ReadDir(d.walDir())
	for _, f := range files {
		if strings.HasSuffix(f.Name(), ".wal") {
			name = f.Name()
		}
	}
	return name, err
}
