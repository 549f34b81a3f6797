package sqlite_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite/internal/faultvfs"
)

// TestTakeJournal lets the disk fail, or cuts the power, at each operation of an Open that
// finds batches in the journal only. The next Open finds them all.
func TestTakeJournal(t *testing.T) {
	defer faultvfs.Install()()
	killed, m := killed(t)
	begin := func() *session {
		s := newSession(temp(t))
		s.model = m
		if err := os.CopyFS(s.dir, os.DirFS(killed)); err != nil {
			t.Error(err)
		}
		return s
	}
	s := begin()
	defer s.disk.Remove()
	journals := make(map[int][]byte) // the disk does not see this file; by the number of operations so far
	s.disk.BeforeSync(func() { journals[s.disk.Len()], _ = os.ReadFile(filepath.Join(s.dir, layout.Journal)) })
	log, err := sqlite.Open(t.Context(), sqlite.Options{Dir: s.dir, Logger: testaid.NoLog()})
	if err != nil {
		t.Fatal(err)
	}
	s.disk.BeforeSync(nil)
	ops := s.disk.Ops()
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	type fault struct {
		op      int
		fault   faultvfs.Fault // 0: a power cut after op
		lasting bool
	}
	var faults []fault
	for n, op := range ops {
		faults = append(faults, fault{n, 0, false}, fault{n, 0, false})
		for _, f := range faultvfs.Faults(op.Kind) {
			faults = append(faults, fault{n, f, false}, fault{n, f, true})
		}
	}
	forEach(t, len(faults), func(_ *testing.T, i int, random *rand.Rand) error {
		f, s := faults[i], begin()
		defer s.disk.Remove()
		defer os.RemoveAll(s.dir)
		var err error
		if f.fault == 0 {
			for n := range f.op + 1 {
				if journal := journals[n]; journal != nil {
					err = errors.Join(err, os.WriteFile(filepath.Join(s.dir, layout.Journal), journal, 0o600))
				}
			}
			if f.op == len(ops)-1 && random.IntN(2) == 0 {
				err = os.Remove(filepath.Join(s.dir, layout.Journal)) // the last step of Open
			}
			if err == nil {
				err = cut(ops[:f.op+1], m, s.dir, random)
			}
		} else {
			s.disk.Fail(f.op, f.fault, f.lasting)
			_ = s.open() // it may succeed
			s.abandon()
			if err = s.disk.Restart(); err == nil {
				err = s.goOn()
			}
		}
		if err != nil {
			return fmt.Errorf("%+v of %v: %w", f, ops[f.op], err)
		}
		return nil
	})
}

// killed returns the files of a killed server whose newest batches are in the journal only,
// and what they contain.
func killed(t *testing.T) (string, model) {
	t.Helper()
	s := newSession(temp(t))
	defer s.disk.Remove()
	defer s.abandon()
	for _, step := range []step{{"open", (*session).open}, {"append", appendStep(2, 100)}, {"append", appendStep(1, 9000)}} {
		if err := step.run(s); err != nil {
			t.Fatalf("%s: %v", step.name, err)
		}
	}
	for i := range 5 {
		b := s.model.next(1, 2000*i)
		if data, err := s.log.Journal(t.Context(), b); err != nil || data == nil {
			t.Fatalf("Journal: %d bytes, %v", len(data), err)
		}
		s.model.take(b)
	}
	dir := filepath.Join(temp(t), "killed")
	if err := os.CopyFS(dir, os.DirFS(s.dir)); err != nil {
		t.Fatal(err)
	}
	return dir, s.model
}
