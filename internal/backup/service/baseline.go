package service

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"sync"

	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// baselineFile keeps a single server's baseline across restarts, until the location has answered.
type baselineFile struct {
	path string     // empty for shared data
	mu   sync.Mutex // keeps a stop from bringing back a removed file
}

// resume returns the stored baseline as it applies to data that was found in the state now, or else now.
func (f *baselineFile) resume(now lineage.Baseline, crashed bool) lineage.Baseline {
	info, err := os.Stat(f.path)
	text, _ := os.ReadFile(f.path) // the next write reports a failure
	var stored lineage.Baseline
	if err != nil || json.Unmarshal(text, &stored) != nil || stored.Revision > now.Revision {
		return now
	}
	return stored.Resume(now.Revision, info.ModTime(), crashed)
}

func (f *baselineFile) write(b lineage.Baseline) error {
	text, _ := json.Marshal(b) // it has only plain values
	return durable.Write(f.path, text)
}

func (f *baselineFile) exists() bool { return f.path != "" && !layout.Lacks(filepath.Split(f.path)) }

// recordStop notes the revision of a clean stop, if the file is still needed.
func (f *baselineFile) recordStop(b *lineage.Baseline, revision int64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.exists() {
		return nil
	}
	stopped := *b
	stopped.Stopped = revision
	return f.write(stopped)
}

// remove keeps the next start from taking this server's backups for a later state.
func (f *baselineFile) remove() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.exists() {
		return nil
	}
	return errors.Join(os.RemoveAll(f.path), durable.Sync(filepath.Dir(f.path)))
}
