package sqlite_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
)

// quiet opens the log in dir with a logger that writes nothing.
func quiet(dir string) (*sqlite.Log, error) {
	return sqlite.Open(context.Background(), sqlite.Options{Dir: dir, Logger: testaid.NoLog()})
}

func TestModes(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "data dir #1 50%?x=y&mode=ro")
	f := fill(t, dir, 10, 100)
	defer f.log.Close()
	info, err := os.Stat(dir)
	if err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("the directory: %v, %v", info.Mode(), err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil || len(entries) != 5 {
		t.Errorf("%d files: %v", len(entries), err)
	}
	for _, e := range entries {
		if info, err := e.Info(); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", e.Name(), info.Mode(), err)
		}
	}
}

// TestForeign: files that keelson did not make are refused and do not change.
func TestForeign(t *testing.T) {
	t.Parallel()
	made := t.TempDir()
	if err := fill(t, made, 100, 100).log.Close(); err != nil {
		t.Fatal(err)
	}
	own, err := os.ReadFile(filepath.Join(made, layout.Database))
	if err != nil {
		t.Fatal(err)
	}
	header := func(offset int, value uint32) []byte {
		b := bytes.Clone(own)
		binary.BigEndian.PutUint32(b[offset:], value)
		return b
	}
	for name, c := range map[string]struct {
		content []byte
		want    error
	}{
		"text":          {[]byte(strings.Repeat("to be, or not to be\n", 500)), sqlite.ErrForeign},
		"zeros":         {make([]byte, 4096), eventlog.ErrCorrupt},
		"short text":    {[]byte("x"), sqlite.ErrForeign},
		"other SQLite":  {header(68, 7), sqlite.ErrForeign},
		"no id":         {header(68, 0), sqlite.ErrForeign},
		"newer":         {header(60, 99), sqlite.ErrNewer},
		"empty":         {[]byte{}, eventlog.ErrCorrupt},
		"header cut":    {own[:50], eventlog.ErrCorrupt},
		"one page left": {own[:4096], eventlog.ErrCorrupt},
		"cut":           {own[:len(own)-4096], eventlog.ErrCorrupt},
		"cut in a page": {own[:len(own)-1000], eventlog.ErrCorrupt},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, layout.Database)
			if err := os.WriteFile(path, c.content, 0o600); err != nil {
				t.Fatal(err)
			}
			log, err := quiet(dir)
			if err == nil { // SQLite takes an incomplete last page for an unfinished append
				_, err = log.Load(context.Background(), func(*eventlog.Record) error { return nil })
				_ = log.Close()
			}
			if !errors.Is(err, c.want) || !strings.Contains(err.Error(), path) {
				t.Fatalf("Open: %v, want %v and the path", err, c.want)
			}
			if now, err := os.ReadFile(path); err != nil || !bytes.Equal(now, c.content) {
				t.Fatalf("the file was changed (%v)", err)
			}
		})
	}
}

func TestWALWithoutDatabase(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, layout.Database+"-wal"), make([]byte, 5000), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := quiet(dir); !errors.Is(err, eventlog.ErrCorrupt) {
		t.Fatalf("Open: %v, want ErrCorrupt", err)
	}
}

// TestUnusableDirectory: the message names the path.
func TestUnusableDirectory(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{file, filepath.Join(file, "below"), "/proc/keelson"} {
		if _, err := quiet(dir); err == nil || !strings.Contains(err.Error(), dir) {
			t.Errorf("Open in %s: %v", dir, err)
		}
	}
}

// TestLeftOver: if a crash has interrupted the creation of a database, it starts again.
func TestLeftOver(t *testing.T) {
	dir := t.TempDir()
	for _, suffix := range []string{"", "-wal", "-shm"} {
		if err := os.WriteFile(filepath.Join(dir, layout.Database+".new"+suffix), []byte("half"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := fill(t, dir, 10, 10).log.Close(); err != nil {
		t.Fatal(err)
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "*.new*")); len(left) != 0 {
		t.Fatalf("left over: %v", left)
	}
}

// TestDamage flips single bits all over the file. No call may ever return data that was
// not written.
func TestDamage(t *testing.T) {
	t.Parallel()
	const rows, size = 200, 400
	dir := t.TempDir()
	f := fill(t, dir, 0, size)
	f.id = eventlog.BatchID{} // the id that readAll expects
	f.append(t, rows)
	if err := f.log.Close(); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, layout.Database)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	seen, rnd := make(map[string]int), testaid.NewRandom(t)
	flip := func(at int, bit byte) {
		damaged := bytes.Clone(whole)
		damaged[at] ^= bit
		if err := os.WriteFile(path, damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		step, err := readAll(dir, rows, size)
		if err != nil && !namesDamage(step, err) {
			t.Errorf("bit %#x of byte %d is flipped: %s: %v, want ErrCorrupt", bit, at, step, err)
		}
		seen[step]++
		for _, suffix := range []string{"-wal", "-shm"} {
			_ = os.Remove(path + suffix)
		}
	}
	for at := range tier.Cases(50, 5) { // the keys of the inner page; only searches use them
		flip(12288-50+at, 1<<rnd.IntN(8))
	}
	for at := 0; at < 24; at += tier.Cases(1, 23) { // the row of kept
		for bit := range 8 {
			flip(16384-24+at, 1<<bit)
		}
	}
	for _, table := range []string{"kept", "log"} { // the number of its root page
		for bit := range 8 {
			flip(bytes.Index(whole, []byte("table"+table+table))+len("table"+table+table), 1<<bit)
		}
	}
	for range tier.Cases(150, 40) {
		flip(rnd.IntN(len(whole)), 1<<rnd.IntN(8))
	}
	t.Logf("found by %v", seen)
	if seen["Load"] == 0 || seen["Values"] == 0 {
		t.Errorf("found by %v only", seen)
	}
}

// TestDamagedHeader flips each bit of the file's header. The log must name damage as the
// cause of an error, or return all its data and take more.
func TestDamagedHeader(t *testing.T) {
	t.Parallel()
	const rows, size = 20, 400
	dir := t.TempDir()
	filled := fill(t, dir, 0, size)
	filled.id = eventlog.BatchID{} // the id that readAll expects
	filled.append(t, rows)
	if err := filled.log.Close(); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, layout.Database)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for bit := 0; bit < 100*8; bit += tier.Cases(1, 29) {
		damaged := bytes.Clone(whole)
		damaged[bit/8] ^= 1 << (bit % 8)
		if err := os.WriteFile(path, damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		if !sqlite.IsDatabase(path) {
			t.Errorf("bit %d is flipped: the file is not taken for keelson's", bit)
		}
		if step, err := readAll(dir, rows, size); err != nil {
			if !namesDamage(step, err) {
				t.Errorf("bit %d is flipped: %s: %v", bit, step, err)
			}
			continue
		}
		f := *filled
		if f.log, err = quiet(dir); err != nil {
			t.Fatalf("bit %d is flipped: the second Open: %v", bit, err)
		}
		f.append(t, 1)
		if err := f.log.Close(); err != nil {
			t.Errorf("bit %d is flipped: Close: %v", bit, err)
		}
	}
}

// namesDamage reports whether the error of a step of readAll says that data is damaged.
// Open may name damage as one of two possible causes.
func namesDamage(step string, err error) bool {
	return errors.Is(err, eventlog.ErrCorrupt) || step == "Open" && strings.Contains(err.Error(), "its header is corrupt")
}

// readAll reads the log of TestDamage. It returns the step that has found the damage, or
// "nothing" if all data is there.
func readAll(dir string, rows, size int) (string, error) {
	log, err := quiet(dir)
	if err != nil {
		return "Open", err
	}
	defer log.Close()
	ctx := context.Background()
	var seqs []int64
	head, err := log.Load(ctx, func(r *eventlog.Record) error {
		seqs = append(seqs, r.Seq)
		if want := fmt.Sprintf("/registry/pods/namespace-%03d/pod-%08d", r.Seq%100, r.Seq); string(r.Key) != want {
			return fmt.Errorf("the key of %d is %q", r.Seq, r.Key)
		}
		return nil
	})
	if err != nil {
		return "Load", err
	}
	if len(seqs) != rows || head != (eventlog.Head{Position: 1, Seq: int64(rows), Revision: int64(rows)}) {
		return "Load", fmt.Errorf("%d records, head %+v", len(seqs), head)
	}
	values, err := log.Values(ctx, seqs, nil)
	if err != nil {
		return "Values", err
	}
	for i, v := range values {
		if len(v) != size || v[1] != 7 {
			return "Values", fmt.Errorf("value of %d is %q", i, v)
		}
	}
	got, err := log.Tail(ctx, 0, 1)
	if err != nil {
		return "Tail", err
	}
	if len(got) != 1 || len(got[0].Records) != rows || got[0].ID != (eventlog.BatchID{}) {
		return "Tail", fmt.Errorf("%d batches, the first %x", len(got), got[0].ID)
	}
	return "nothing", nil
}
