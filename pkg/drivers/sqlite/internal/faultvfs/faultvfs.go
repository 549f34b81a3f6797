// Package faultvfs is a disk for tests that can fail at any operation. It is a layer
// between SQLite (modernc.org/sqlite) and SQLite's own VFS for files. The driver under
// test runs unchanged.
//
//	sqlite.Log ─▶ SQLite ─▶ faultvfs ─▶ SQLite's own VFS ─▶ files
//	                           │
//	                           └─ Disk: counts, fails, and knows what a
//	                              power cut would leave of each file
//
// A [Disk] stands for one directory. It numbers every operation that changes a file (see
// [Kind]). The same calls always get the same numbers. So a test can first count the
// operations, and then run once for each with a [Fault] there. A [Replay] repeats the
// operations without the program, up to any of them, and its [State] tells what is on the
// disk then.
//
// # Power cuts
//
// Data that was written since the last sync of a file may be on the disk or not, in units
// of 512 bytes and in any combination, and so may the file's length. The same is true of
// names that were added or removed since the last sync of the directory. The bytes beside
// written ones do not change. SQLite assumes this of a disk, too
// (SQLITE_IOCAP_POWERSAFE_OVERWRITE).
//
// Nothing is really synced: the directory may be on any file system, and the tests are
// fast. The Disk does not see what the program does without SQLite (renames, its lock
// file). If SQLite opens a file that the Disk does not know, its content counts as
// durable. This is also true of a file that the program has written to after
// [Disk.Restart], before SQLite has changed it.
package faultvfs

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	sqlite3 "modernc.org/sqlite/lib"
)

// Kind says what an operation does.
type Kind uint8

// The kinds of operations.
const (
	Write    Kind = iota + 1
	Truncate      // to a length
	Sync          // of a file, and also of the directory if the file is new
	Delete
	Create
	adopt   // the Disk sees a file for the first time; cannot fail
	gone    // the program has renamed or removed a file; cannot fail
	syncDir // by the program; cannot fail
)

// String returns the kind's name.
func (k Kind) String() string {
	switch k {
	case Write:
		return "write"
	case Truncate:
		return "truncate"
	case Sync:
		return "sync"
	case Delete:
		return "delete"
	case Create:
		return "create"
	case adopt:
		return "first open of"
	case gone:
		return "rename of"
	}
	return "sync of the directory"
}

// Op is one operation on a file.
type Op struct {
	Kind Kind
	Name string // of the file, without its directory

	offset int64  // Write: where data goes; Truncate: the length
	data   []byte // Write, adopt
	meant  []byte // all of data, for a Write that fails
	dir    bool   // the directory is synced too; for Sync and Delete
	fault  Fault
	seed   uint64 // decides what a failed Sync leaves
}

// String describes the operation.
func (op Op) String() string {
	switch op.Kind {
	case Write:
		return fmt.Sprintf("write %s %d+%d", op.Name, op.offset, len(op.data))
	case Truncate:
		return fmt.Sprintf("truncate %s %d", op.Name, op.offset)
	}
	return fmt.Sprintf("%v %s", op.Kind, op.Name)
}

// Fault is how an operation fails.
type Fault uint8

// The faults.
const (
	// Refused: nothing is done, and SQLite gets an I/O error.
	Refused Fault = iota + 1
	// Full: nothing is done, because the disk is full. Only for Write.
	Full
	// Short: the first half is written, in whole sectors. Then SQLite gets an I/O error.
	// Only for Write.
	Short
	// Unanswered: the operation is done, but SQLite gets an I/O error.
	Unanswered
	// Dropped: unsynced data is lost, also for readers, as when the kernel drops pages
	// that it could not write. Only for Sync.
	Dropped
	// Stale: readers still see unsynced data, but it will never be on the disk unless it
	// is written again, as when the kernel marks pages that it could not write as clean.
	// Only for Sync.
	Stale
)

// Faults returns the faults that an operation of this kind can have.
func Faults(kind Kind) []Fault {
	switch kind {
	case Write:
		return []Fault{Refused, Full, Short, Unanswered}
	case Sync:
		return []Fault{Refused, Unanswered, Dropped, Stale}
	case adopt, gone, syncDir:
		return nil
	}
	return []Fault{Refused, Unanswered}
}

// String returns the fault's name.
func (f Fault) String() string {
	return []string{"none", "refused", "full", "short", "unanswered", "dropped", "stale"}[f]
}

// code returns SQLite's error code for the fault of an operation.
func (f Fault) code(kind Kind) int32 {
	if f == Full {
		return sqlite3.SQLITE_FULL
	}
	switch kind {
	case Write:
		return sqlite3.SQLITE_IOERR_WRITE
	case Truncate:
		return sqlite3.SQLITE_IOERR_TRUNCATE
	case Sync:
		return sqlite3.SQLITE_IOERR_FSYNC
	case Delete:
		return sqlite3.SQLITE_IOERR_DELETE
	}
	return sqlite3.SQLITE_CANTOPEN
}

// Disk has SQLite's files in one directory. Its methods are safe for concurrent use.
type Disk struct {
	dir string

	syncing    sync.Mutex // held during a Sync, before mu
	beforeSync func()     // syncing

	mu    sync.Mutex
	trace []Op  // mu
	state State // mu; the state after trace
	reads int   // mu

	failAt, failReadAt int   // mu; -1: none
	fault              Fault // mu; the fault at failAt
	lasting            bool  // mu; the disk stays broken after the fault
	broken             bool  // mu; a lasting fault has happened
	fired              bool  // mu; the fault has happened

	restarted map[string]bool // mu; files that SQLite has not changed since Restart
}

// New puts a Disk under the files of dir, which must be absolute, until Remove. Install
// must have been called.
func New(dir string) *Disk {
	d := &Disk{dir: dir, failAt: -1, failReadAt: -1, state: newState()}
	disks.Store(dir, d)
	return d
}

// Fork puts another Disk under dir, an empty directory. It has the files as programs see
// them now, and knows what a power cut would leave of them. It stands for the machine
// after the end of the process.
func (d *Disk) Fork(dir string) (*Disk, error) {
	fork := New(dir)
	replay := NewReplay(d.Ops())
	for replay.Next() {
	}
	fork.trace, fork.state = slices.Clip(replay.ops), replay.State
	return fork, errors.Join(replay.Kill(dir), fork.Restart())
}

// Remove ends the Disk. Its files are then ordinary ones.
func (d *Disk) Remove() { disks.Delete(d.dir) }

// Fail makes operation n fail; the first operation has number 0. If lasting is set, all
// later operations fail in the same way: the disk is full, or has become read-only.
func (d *Disk) Fail(n int, fault Fault, lasting bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failAt, d.fault, d.lasting, d.broken, d.fired = n, fault, lasting, false, false
}

// BeforeSync makes each Sync wait for fn, unless that is nil. Other operations continue.
func (d *Disk) BeforeSync(fn func()) {
	d.syncing.Lock()
	defer d.syncing.Unlock()
	d.beforeSync = fn
}

// Heal ends a lasting fault.
func (d *Disk) Heal() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failAt, d.broken = -1, false
}

// FailRead makes read n return an I/O error; the first read has number 0.
func (d *Disk) FailRead(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failReadAt, d.fired = n, false
}

// Restart repairs the disk for another start of the program.
func (d *Disk) Restart() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failAt, d.failReadAt, d.broken = -1, -1, false
	var errs []error
	d.restarted = make(map[string]bool)
	for name := range d.state.names {
		err := os.Chtimes(filepath.Join(d.dir, name), untouched, untouched)
		if errors.Is(err, os.ErrNotExist) { // the program has removed it
			d.note(Op{Kind: gone, Name: name})
			continue
		}
		d.restarted[name] = true
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// untouched is the modification time of files that nobody has written to since Restart.
var untouched = time.Unix(1, 0)

// State calls fn with the present state of the disk.
func (d *Disk) State(fn func(*State) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return fn(&d.state)
}

// SyncDir notes that the program has synced the directory.
func (d *Disk) SyncDir() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.note(Op{Kind: syncDir, dir: true})
}

// Fired says whether the fault has happened.
func (d *Disk) Fired() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.fired
}

// Len returns the number of operations so far.
func (d *Disk) Len() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.trace)
}

// Reads returns the number of reads so far.
func (d *Disk) Reads() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.reads
}

// Ops returns the operations so far.
func (d *Disk) Ops() []Op {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.trace)
}

// Check compares the files with what the Disk believes to be in them.
func (d *Disk) Check() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name, f := range d.state.names {
		content, err := os.ReadFile(filepath.Join(d.dir, name))
		if err != nil {
			return err
		}
		if !bytes.Equal(content, f.seen) {
			return fmt.Errorf("%s is not what was written to it: it has %d bytes, not %d", name, len(content), len(f.seen))
		}
	}
	return nil
}

// do runs an operation. perform does all or a part of it, and returns SQLite's code.
// restore replaces the content of the file by an older one.
func (d *Disk) do(op Op, perform func(Op) int32, restore func([]byte)) int32 {
	if op.Kind == Sync {
		d.syncing.Lock()
		defer d.syncing.Unlock()
		if d.beforeSync != nil {
			d.beforeSync()
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.restarted, op.Name)
	if d.broken || len(d.trace) == d.failAt {
		d.fired = true
		d.broken = d.lasting
		op.fault = d.fault
		if !slices.Contains(Faults(op.Kind), op.fault) {
			op.fault = Refused
		}
	}
	failed := op.fault.code(op.Kind)
	if op.fault != 0 {
		op.meant = op.data
	}
	if op.fault == Short {
		half := (op.offset + int64(len(op.data)/2)) / sectorSize * sectorSize
		op.data = op.data[:max(0, half-op.offset)]
	}
	if op.fault == 0 || op.fault == Short && len(op.data) > 0 || op.fault == Unanswered {
		if code := perform(op); code != sqlite3.SQLITE_OK {
			op.fault, failed = Refused, code
		}
	}
	op.seed = uint64(len(d.trace))
	d.trace = append(d.trace, op)
	d.state.apply(op)
	if op.fault == Dropped {
		restore(d.state.names[op.Name].seen)
	}
	if op.fault != 0 {
		return failed
	}
	return sqlite3.SQLITE_OK
}

// meet notes a file that SQLite opens. If a known file is missing, the program has
// renamed it and synced the directory.
func (d *Disk) meet(name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	path := filepath.Join(d.dir, name)
	if known := d.state.names[name] != nil; known {
		if !d.restarted[name] {
			return nil
		}
		if info, err := os.Stat(path); err != nil || info.ModTime().Equal(untouched) {
			return err
		}
		delete(d.restarted, name)
	}
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	for known := range d.state.names {
		if _, err := os.Stat(filepath.Join(d.dir, known)); errors.Is(err, os.ErrNotExist) {
			d.note(Op{Kind: gone, Name: known})
		}
	}
	d.note(Op{Kind: adopt, Name: name, data: content})
	return nil
}

// note adds an operation to the trace and applies it to the state.
func (d *Disk) note(op Op) {
	d.trace = append(d.trace, op)
	d.state.apply(op)
}

// read counts a read and reports whether it succeeds.
func (d *Disk) read() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	fail := d.reads == d.failReadAt
	d.reads++
	d.fired = d.fired || fail
	return !fail
}
