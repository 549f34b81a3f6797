package sqlite_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/space"
	"github.com/keelson-io/keelson/internal/storage/sqlitefile"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite/internal/faultvfs"
)

// The tests in this file run a script on a disk that fails, or loses power, at each
// operation of SQLite in turn. KEELSON_TIER=soak runs all cases. Otherwise a sample is
// run, which follows from the seed.

// step is one call of the script.
type step struct {
	name string
	run  func(s *session) error
}

// script has every kind of call that a log gets during its life.
var script = []step{
	{"open", (*session).open},
	{"append", appendStep(1, 50)},
	{"append", appendStep(30, 100)},
	{"append", appendStep(2, 9000)},
	{"append", appendStep(1, 2500)},
	{"append several", severalStep(700, 60, 9000, 0, 100)},
	{"compaction", appendStep(0, 0)},
	{"append", appendStep(1, 300)},
	{"compact", compactStep(func(seq int64) bool { return seq%3 == 0 })},
	{"append", appendStep(1, 10)},
	{"restart the WAL", func(s *session) error { return s.log.RestartWAL() }},
	{"append", appendStep(3, 1500)}, // old frames stay behind it
	{"append", appendStep(1, 20)},
	{"shrink the cache", func(s *session) error { return s.log.ShrinkCache() }},
	{"append more than the cache", appendStep(12, 9000)},
	{"append", appendStep(1, 40)},
	{"close", (*session).close},
	{"open", (*session).open},
	{"compaction", appendStep(0, 0)},
	{"compact", compactStep(func(seq int64) bool { return seq%5 == 0 })},
	{"compact nothing", compactStep(func(seq int64) bool { return seq%5 == 0 })},
	{"restart the WAL", func(s *session) error { return s.log.RestartWAL() }},
	{"append", appendStep(2, 100)},
	{"compaction", appendStep(0, 0)},
	{"be slow", func(s *session) error { return s.log.Pace(true) }},
	{"doom", doomStep(func(seq int64) bool { return seq%4 == 0 })},
	{"append beside a compaction", appendStep(3, 200)},
	{"append beside a compaction", appendStep(1, 6000)},
	{"append several beside a compaction", severalStep(200, 5000)},
	{"compact what is left", func(s *session) error { return s.compact(s.model.doomed) }},
	{"defragment", func(s *session) error { return s.log.Defragment(context.Background(), eventlog.Erase) }},
	{"append", appendStep(2, 5000)},
	{"compaction", appendStep(0, 0)},
	{"compact", compactStep(func(seq int64) bool { return seq%2 == 0 })},
	{"close", (*session).close},
}

func appendStep(n, size int) func(*session) error {
	return func(s *session) error { return s.append(s.model.next(n, size)) }
}

// severalStep appends batches together. Each has one value, of these sizes.
func severalStep(sizes ...int) func(*session) error {
	return func(s *session) error {
		grown := s.model
		var batches []*eventlog.Batch
		for _, size := range sizes {
			b := grown.next(1, size)
			grown.take(b)
			batches = append(batches, b)
		}
		return s.append(batches...)
	}
}

func compactStep(keep func(int64) bool) func(*session) error {
	return func(s *session) error { return s.compact(s.doom(keep)) }
}

// doomStep begins a compaction, whose records the next batches delete.
func doomStep(keep func(int64) bool) func(*session) error {
	return func(s *session) error { return s.log.Doom(s.doom(keep)) }
}

// session runs the script in dir.
type session struct {
	dir   string
	disk  *faultvfs.Disk
	log   *sqlite.Log // nil if it is closed
	space *space.Watch
	full  bool // a call has reported a lack of space
	model model
	// moments says what the log must contain, from which operation of the disk on.
	moments []moment
}

type moment struct {
	op    int
	model model
}

func newSession(dir string) *session { return &session{dir: dir, disk: faultvfs.New(dir)} }

// note notes what the log must contain from now on.
func (s *session) note() { s.moments = append(s.moments, moment{s.disk.Len(), s.model}) }

// at returns what the log must contain after n operations.
func (s *session) at(n int) (m model) {
	for _, moment := range s.moments {
		if moment.op <= n {
			m = moment.model
		}
	}
	return m
}

func (s *session) open() error {
	log, err := sqlite.Open(context.Background(), sqlite.Options{Dir: s.dir, Logger: testaid.NoLog(), Space: s.space})
	if err != nil {
		return err
	}
	s.log = log
	s.disk.SyncDir() // Open has done this, but the shim does not see it
	return errors.Join(log.Pace(false), s.model.resolve(log))
}

func (s *session) close() error {
	err := s.log.Close()
	s.log = nil
	return err
}

// append appends the next batches and notes their outcome.
func (s *session) append(batches ...*eventlog.Batch) error {
	m := &s.model
	m.doubt = batches
	s.note()
	err := s.log.AppendAll(context.Background(), batches...)
	switch {
	case err == nil:
		m.take(batches...)
		m.doubt = nil
	case !errors.Is(err, eventlog.ErrUnknown):
		m.doubt = nil
	}
	return err
}

// doom returns the next records to delete.
func (s *session) doom(keep func(int64) bool) []int64 {
	seqs := s.model.toCompact(keep)
	s.model.doomed = append(slices.Clip(s.model.doomed), seqs...)
	s.note()
	return seqs
}

func (s *session) compact(seqs []int64) error {
	err := s.log.Compact(context.Background(), seqs)
	if err == nil {
		s.model.deleted = len(s.model.doomed)
	}
	return err
}

// run runs the script until a step fails.
func (s *session) run() (step, error) {
	for _, step := range script {
		err := step.run(s)
		s.note()
		if err != nil {
			return step, err
		}
		if s.log == nil {
			continue
		}
		if err := s.model.readNewest(s.log); err != nil {
			return step, fmt.Errorf("%w: %w", errWrong, err)
		}
	}
	return step{}, nil
}

// errNotReached: this time the script had fewer operations than when they were counted.
// This is rare. The cause is that Compact returns free pages in the background.
var errNotReached = errors.New("the fault has not happened")

// errWrong: something happened that must never happen, whatever the disk does.
var errWrong = errors.New("wrong")

// forEach runs fn for 0 … n-1, or for a sample, on all cores.
func forEach(t *testing.T, n int, fn func(t *testing.T, i int, random *rand.Rand) error) {
	t.Helper()
	seed := testaid.Seed(t, 1)
	order := testaid.Seeded(seed).Perm(n)
	if !tier.Runs("soak") {
		order = order[:min(n, tier.Cases(50, 5))]
	}
	var workers sync.WaitGroup
	var mu sync.Mutex
	done, failures, missed := 0, 0, 0
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for {
				mu.Lock()
				i := done
				if i == len(order) || failures == 10 {
					mu.Unlock()
					return
				}
				done++
				mu.Unlock()
				err := fn(t, order[i], rand.New(rand.NewPCG(seed, uint64(order[i]))))
				mu.Lock()
				switch {
				case errors.Is(err, errNotReached):
					missed++
				case err != nil:
					failures++
					t.Errorf("case %d: %v", order[i], err)
				}
				mu.Unlock()
			}
		})
	}
	workers.Wait()
	if missed > 3+done/20 {
		t.Errorf("in %d of %d cases the fault has not happened", missed, done)
	}
	t.Logf("%d of %d cases, %d missed", done, n, missed)
}

// temp makes a directory, which the caller of fn removes.
func temp(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// trace runs the script on a good disk.
func trace(t *testing.T) *session {
	t.Helper()
	s := newSession(t.TempDir())
	defer s.disk.Remove()
	if step, err := s.run(); err != nil {
		t.Fatalf("%s: %v", step.name, err)
	}
	if err := s.disk.Check(); err != nil {
		t.Fatal(err)
	}
	return s
}

// verify opens the files in dir, compares them with the model, goes on writing, and opens
// them once more.
func verify(dir string, m model) error {
	s := session{dir: dir, disk: faultvfs.New(dir), model: m}
	defer s.disk.Remove()
	return s.goOn()
}

func (s *session) goOn() (err error) {
	defer func() {
		if s.log != nil {
			err = errors.Join(err, s.log.Close())
		}
	}()
	for _, step := range []step{
		{"open", (*session).open},
		{"append", appendStep(2, 3000)},
		{"compaction", appendStep(0, 0)},
		{"compact", compactStep(func(seq int64) bool { return seq%4 == 0 })},
		{"append", appendStep(1, 10)},
		{"close", (*session).close},
		{"open again", (*session).open},
	} {
		if err := step.run(s); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		s.note()
	}
	return nil
}

// TestPowerCut cuts the power after each operation, and opens the remaining files.
func TestPowerCut(t *testing.T) {
	defer faultvfs.Install()()
	s := trace(t)
	ops := s.disk.Ops()
	forEach(t, cuts*(len(ops)+1), func(t *testing.T, i int, random *rand.Rand) error {
		n := i / cuts
		dir := temp(t)
		defer os.RemoveAll(dir)
		if err := cut(ops[:n], s.at(n), dir, random); err != nil {
			return fmt.Errorf("power cut after %d operations, %v: %w", n, ops[max(0, n-1):n], err)
		}
		return nil
	})
}

// cuts is the number of power cuts after each operation.
const cuts = 5

// TestDiskFault makes each operation fail in each possible way.
func TestDiskFault(t *testing.T) {
	defer faultvfs.Install()()
	type fault struct {
		op      int
		fault   faultvfs.Fault
		lasting bool
	}
	var faults []fault
	ops := trace(t).disk.Ops()
	for n, op := range ops {
		for _, f := range faultvfs.Faults(op.Kind) {
			faults = append(faults, fault{n, f, false}, fault{n, f, true})
		}
	}
	forEach(t, len(faults)*len(aftermaths), func(t *testing.T, i int, random *rand.Rand) error {
		f, after := faults[i/len(aftermaths)], aftermaths[i%len(aftermaths)]
		s := newSession(temp(t))
		defer s.disk.Remove()
		defer os.RemoveAll(s.dir)
		s.disk.Fail(f.op, f.fault, f.lasting)
		reserve := f.fault == faultvfs.Full && random.IntN(2) == 0
		if reserve {
			s.space = space.New(s.dir, testaid.NoLog())
			if err := os.WriteFile(filepath.Join(s.dir, "keelson.reserve-1"), make([]byte, 1<<20), 0o600); err != nil {
				return err
			}
		}
		step, err := s.fail()
		if reserve && !f.lasting && ops[f.op].Kind == faultvfs.Write && s.full {
			err = errors.New("the log has not used the reserve")
		}
		if err == nil {
			dir := temp(t)
			defer os.RemoveAll(dir)
			err = after.check(s, dir, random)
		}
		if err != nil {
			return fmt.Errorf("%v of operation %d, %v, lasting %t: %s, %s: %w", f.fault, f.op, ops[f.op], f.lasting, step.name, after.name, err)
		}
		return nil
	})
}

// TestReadFault makes each read fail.
func TestReadFault(t *testing.T) {
	defer faultvfs.Install()()
	forEach(t, trace(t).disk.Reads(), func(t *testing.T, n int, random *rand.Rand) error {
		s := newSession(temp(t))
		defer s.disk.Remove()
		defer os.RemoveAll(s.dir)
		s.disk.FailRead(n)
		step, err := s.fail()
		s.abandon()
		if err == nil {
			err = s.goOn()
		}
		if err != nil {
			return fmt.Errorf("read %d: %s: %w", n, step.name, err)
		}
		return nil
	})
}

// fail runs the script until the fault of the disk happens.
func (s *session) fail() (step, error) {
	step, err := s.run()
	switch {
	case err == nil && !s.disk.Fired():
		return step, errNotReached
	case err == nil: // the operation did not matter
		return step, nil
	case !s.disk.Fired():
		return step, err
	case errors.Is(err, errWrong) || errors.Is(err, eventlog.ErrCorrupt):
		return step, err
	case s.log != nil && errors.Is(err, eventlog.ErrFull):
		s.full = true
		return step, s.goesOn()
	case s.log != nil:
		return step, s.refuses(err)
	}
	return step, nil
}

// goesOn makes sure that a log which has found no space still has all its data, and
// accepts more once there is space.
func (s *session) goesOn() error {
	if err := s.model.readNewest(s.log); err != nil {
		return err
	}
	s.disk.Heal()
	for _, step := range []step{
		{"compact what is left", func(s *session) error { return s.compact(s.model.doomed) }},
		{"append", appendStep(2, 3000)},
		{"compaction", appendStep(0, 0)},
		{"compact", compactStep(func(seq int64) bool { return seq%6 == 0 })},
		{"restart the WAL", func(s *session) error { return s.log.RestartWAL() }},
		{"append", appendStep(1, 100)},
	} {
		err := step.run(s)
		s.note()
		if err = errors.Join(err, s.model.readNewest(s.log)); err != nil {
			return fmt.Errorf("once there is space: %s: %w", step.name, err)
		}
	}
	return s.log.Err()
}

// aftermaths are the ways in which a process may end after a fault, and the checks for
// each. dir is an empty directory.
var aftermaths = []struct {
	name  string
	check func(s *session, dir string, random *rand.Rand) error
}{
	{"power cut", func(s *session, dir string, random *rand.Rand) error {
		defer s.abandon()
		return s.cutSince(s.disk.Len(), dir, random)
	}},
	{"power cut in Close", func(s *session, dir string, random *rand.Rand) error {
		s.note()
		before := s.disk.Len()
		s.abandon()
		return s.cutSince(before, dir, random)
	}},
	// The kernel keeps running, with the data in its cache.
	{"closed, opened, power cut", func(s *session, dir string, random *rand.Rand) error {
		s.abandon()
		if err := s.disk.Restart(); err != nil {
			return err
		}
		return s.goOnUntilCut(dir, random)
	}},
	{"killed, opened, power cut", func(s *session, dir string, random *rand.Rand) error {
		defer s.abandon()
		next := session{dir: filepath.Join(dir, "next"), model: s.model}
		if err := os.Mkdir(next.dir, 0o700); err != nil {
			return err
		}
		var err error
		if next.disk, err = s.disk.Fork(next.dir); err != nil {
			return err
		}
		defer next.disk.Remove()
		if err := addJournal(next.dir); err != nil {
			return err
		}
		return next.goOnUntilCut(dir, random)
	}},
}

// goOnUntilCut goes on writing, and cuts the power at some moment.
func (s *session) goOnUntilCut(dir string, random *rand.Rand) error {
	s.note()
	start := s.disk.Len()
	if err := s.goOn(); err != nil {
		return s.disk.State(func(state *faultvfs.State) error { return likeDamage(err, s.dir, state) })
	}
	return s.cutSince(start, dir, random)
}

// abandon closes the log if it is open. The disk may be broken.
func (s *session) abandon() {
	if s.log != nil {
		_ = s.close() // the disk's error does not matter
	}
}

// cutSince cuts the power at some moment after n operations, and verifies the remaining
// files, in dir.
func (s *session) cutSince(n int, dir string, random *rand.Rand) error {
	ops := s.disk.Ops()
	n += random.IntN(len(ops) - n + 1)
	if err := cut(ops[:n], s.at(n), dir, random); err != nil {
		return fmt.Errorf("power cut after %d operations, %v: %w", n, ops[n-1:n], err)
	}
	return nil
}

// cut cuts the power after these operations, and verifies the remaining files, in dir.
func cut(ops []faultvfs.Op, m model, dir string, random *rand.Rand) error {
	replay := faultvfs.NewReplay(ops)
	for replay.Next() {
	}
	if err := errors.Join(replay.PowerCut(dir, random), addJournal(dir)); err != nil {
		return err
	}
	return likeDamage(verify(dir, m), dir, &replay.State)
}

// addJournal supplies the journal, which bypasses SQLite and so the fake disk. It is durable before the mark is set.
func addJournal(dir string) error {
	if !layout.Lacks(dir, layout.Journal) {
		return nil
	}
	return os.WriteFile(filepath.Join(dir, layout.Journal), sqlitefile.JournalHeader(1, 1), 0o600)
}

// likeDamage handles an Open that refused the WAL in dir because a single byte of a frame
// looks damaged. It returns nil if a power cut or a failed write has left only that byte
// as it was, or only bytes that the checksum cannot tell from one. In this script the WAL
// starts over so soon that an earlier page can be that similar.
func likeDamage(err error, dir string, state *faultvfs.State) error {
	at := strings.Index(fmt.Sprint(err), ", at offset ")
	if !errors.Is(err, eventlog.ErrCorrupt) || at < 0 {
		return err
	}
	offset := 0
	if _, scanErr := fmt.Sscanf(err.Error()[at:], ", at offset %d, is damaged", &offset); scanErr != nil {
		return err
	}
	wal, readErr := os.ReadFile(filepath.Join(dir, layout.Database+"-wal"))
	if readErr != nil {
		return errors.Join(err, readErr)
	}
	const frameSize = sqlitefile.FrameSize
	if offByTopBytes(wal, offset) {
		return nil
	}
	for _, meant := range state.Meant(layout.Database + "-wal") {
		n := 0
		for i := offset; i < min(offset+frameSize, len(wal), len(meant)); i++ {
			if wal[i] != meant[i] {
				n++
			}
		}
		if n == 1 {
			return nil
		}
	}
	return err
}

// offByTopBytes reports whether the frame at offset has a wrong checksum, but only in the highest byte of its two words.
func offByTopBytes(wal []byte, offset int) bool {
	before := wal[24:]
	if offset > sqlitefile.WALHeader {
		before = wal[offset-sqlitefile.FrameSize+16:]
	}
	frame := wal[offset:][:sqlitefile.FrameSize]
	sum, stored := sqlitefile.NewWALScanner(wal).AddFrame(sqlitefile.StoredSum(before), frame).Bytes(), frame[16:24]
	return !bytes.Equal(sum, stored) && bytes.Equal(sum[1:4], stored[1:4]) && bytes.Equal(sum[5:], stored[5:])
}

// refuses makes sure that a log which has returned err reports that it has failed, and
// accepts no more calls.
func (s *session) refuses(err error) error {
	if !errors.Is(err, eventlog.ErrFailed) {
		return fmt.Errorf("%w, which is not ErrFailed", err)
	}
	ctx := context.Background()
	m := s.model
	_, tail := s.log.Tail(ctx, 0, 1)
	_, values := s.log.Values(ctx, []int64{1}, nil)
	_, head := s.log.Head(ctx)
	for i, err := range []error{
		s.log.Append(ctx, m.next(1, 1)), tail, values, head, s.log.Compact(ctx, nil), s.log.Defragment(ctx, eventlog.Erase), s.log.RestartWAL(),
	} {
		if !errors.Is(err, eventlog.ErrFailed) {
			return fmt.Errorf("call %d after the failure: %w", i, err)
		}
	}
	return nil
}
