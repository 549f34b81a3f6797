package startup

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/system"
)

// A crash loop is loopCrashes runs in a row that each ended before stableAge, although nobody had asked them to stop.
// docs/monitoring.md states these limits.
const (
	loopCrashes = 3 // the power often fails a second time while a machine boots
	stableAge   = 10 * time.Minute
)

// milestones are the ages at which a run updates its record. So the record needs no wall clock, and an old run never writes.
var milestones = []time.Duration{time.Minute, 2 * time.Minute, 4 * time.Minute, stableAge}

const (
	// recordBytes is the size of a record. It is overwritten in place, which a full disk still allows.
	recordBytes = 512

	// recordTime is how long shared memory keeps the record of a server that does not return.
	recordTime = time.Hour
)

// Crashes describes consecutive short runs that have crashed.
type Crashes struct {
	Count   int           `json:"count,omitempty"`
	Within  time.Duration `json:"within,omitempty"`  // none of them reached this age
	Failure string        `json:"failure,omitempty"` // why the last one exited; empty if it was killed
}

// Proof returns the age at which a run shows that the loop has ended.
func (c Crashes) Proof() time.Duration { return min(2*c.Within, stableAge) }

// loopAt reports whether a run of this age, which follows c, still counts as part of a crash loop.
func (c Crashes) loopAt(age time.Duration) bool { return c.Count >= loopCrashes && age < c.Proof() }

// plusCrashAt returns what c becomes if the run that follows it crashes at this age.
func (c Crashes) plusCrashAt(age time.Duration, failure string) Crashes {
	for _, milestone := range milestones {
		if age < milestone {
			return Crashes{Count: c.Count + 1, Within: max(c.Within, milestone), Failure: failure}
		}
	}
	return Crashes{}
}

// record is the content of a Run's file.
type record struct {
	Crashes
	Directory uint64 `json:"directory"` // the inode of the file's directory, so that a copy inherits no crashes
}

// Run is one run of a server. A killed process cannot record anything, so the file always has
// the Crashes that would hold if the run ended now.
type Run struct {
	began   time.Time
	earlier Crashes

	mu        sync.Mutex
	file      *os.File // mu; locked; nil after End, or if no file can be written
	directory uint64   // of file
}

// BeginRun records a run in the file at path. If path is empty or cannot be written, it uses shared memory,
// where identity tells this server from others. The Run is usable even after an error. The caller must call End.
func BeginRun(h system.Host, path string, identity ...string) (*Run, error) {
	r := &Run{began: time.Now()}
	shared := filepath.Join(sharedMemory(h), fmt.Sprintf(".keelson-runs-%d-", os.Geteuid()))
	removeExpired(shared, recordTime)
	var err error
	if path != "" {
		if err = r.useFile(path); err == nil {
			return r, nil
		}
	}
	sharedErr := r.useFile(fmt.Sprintf("%s%.12x", shared, sha256.Sum256([]byte(strings.Join(identity, "\x00")))))
	if sharedErr == nil {
		return r, nil
	}
	return r, errors.Join(err, sharedErr)
}

// useFile reads the earlier crashes from path, and records the run there.
func (r *Run) useFile(path string) error {
	var dir syscall.Stat_t
	if err := syscall.Stat(filepath.Dir(path), &dir); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	f := lock(path)
	if f == nil {
		return fmt.Errorf("%s cannot be written, or belongs to another server", path)
	}
	var stored record
	if json.NewDecoder(f).Decode(&stored) == nil && stored.Directory == dir.Ino && stored.Count > r.earlier.Count {
		r.earlier = stored.Crashes
	}
	r.file, r.directory = f, dir.Ino
	if err := r.write(""); err != nil {
		r.discard()
		return err
	}
	_ = f.Sync() // only a loop of power cuts needs it
	return nil
}

// Loop returns the earlier crashes while they count as a crash loop.
func (r *Run) Loop() (_ Crashes, looping bool) {
	if !r.earlier.loopAt(time.Since(r.began)) {
		return Crashes{}, false
	}
	return r.earlier, true
}

// Age updates the record at each milestone. It returns when the run is stable, or ctx ends.
func (r *Run) Age(ctx context.Context) {
	for _, milestone := range milestones {
		if !jobs.Sleep(ctx, milestone-time.Since(r.began)) {
			return
		}
		r.mu.Lock()
		_ = r.write("") // the old record only overstates one crash
		r.mu.Unlock()
	}
}

// End records the error that stops the server. If there is none, the stop was requested, and all crashes are forgotten.
func (r *Run) End(failure error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.file == nil {
		return
	}
	if failure == nil {
		r.discard()
		return
	}
	_ = r.write(oneLine(failure.Error())) // the record already counts this crash
	_ = r.file.Close()
	r.file = nil
}

func (r *Run) discard() {
	_ = r.file.Truncate(0) // the directory may refuse the removal
	_ = os.Remove(r.file.Name())
	_ = r.file.Close()
	r.file = nil
}

func (r *Run) write(failure string) error {
	if r.file == nil {
		return nil
	}
	for {
		data, _ := json.Marshal(record{r.earlier.plusCrashAt(time.Since(r.began), failure), r.directory}) // it has only strings and numbers
		if len(data) < recordBytes {
			_, err := r.file.WriteAt(append(data, strings.Repeat("\n", recordBytes-len(data))...), 0)
			return err
		}
		failure = strings.ToValidUTF8(failure[:len(failure)*3/4], "")
	}
}
