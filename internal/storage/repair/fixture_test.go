package repair_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"

	"github.com/keelson-io/keelson/internal/cli/root"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
	"github.com/keelson-io/keelson/pkg/embed"
)

const (
	db      = layout.Database
	wal     = db + "-wal"
	shm     = db + "-shm"
	journal = layout.Journal

	clusterID = 0x1234
)

func contains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

// Write n creates key(n) at revision n+1. Its value begins with mark(n).
func key(n int64) string   { return fmt.Sprintf("/key/%02d", n) }
func mark(n int64) string  { return fmt.Sprintf("<value %02d>", n) }
func value(n int64) string { return mark(n) + strings.Repeat(string(rune('a'+n)), 2500) }

func batch(n int64) *eventlog.Batch {
	return &eventlog.Batch{ID: eventlog.NewBatchID(), Base: eventlog.Position(n - 1), Records: []eventlog.Record{{
		Seq: n, Position: eventlog.Position(n), Kind: eventlog.KindPut, Revision: eventlog.Revision{Main: n + 1},
		Key: []byte(key(n)), Value: []byte(value(n)), CreateRevision: n + 1, Version: 1,
	}}}
}

func openLog(t *testing.T, dir string) *sqlite.Log {
	t.Helper()
	logger, _ := test.NewNullLogger()
	log, err := sqlite.Open(t.Context(), sqlite.Options{Dir: dir, Logger: logrus.NewEntry(logger)})
	testaid.Must(t, err)
	return log
}

// stopped returns the directory of a server that stopped normally after writes 1 to 4.
func stopped(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	log := openLog(t, dir)
	testaid.Must(t, log.SetClusterID(t.Context(), clusterID))
	for n := range int64(4) {
		testaid.Must(t, log.Append(t.Context(), batch(n+1)))
	}
	testaid.Must(t, log.Close())
	return dir
}

// killed returns what kill -9 leaves: writes 1 to 4 in the database, 5 to 8 in the WAL, and
// the rest up to last in the journal.
func killed(t *testing.T, last int64) string {
	t.Helper()
	for range 20 { // an idle log empties its WAL, which a slow machine can cause
		dir := stopped(t)
		log := openLog(t, dir)
		for n := int64(5); n <= last; n++ {
			if n <= 8 {
				testaid.Must(t, log.Append(t.Context(), batch(n)))
			} else if data, err := log.Journal(t.Context(), batch(n)); data == nil {
				t.Fatalf("write %d is not in the journal: %v", n, err)
			}
		}
		image := clone(t, dir)
		testaid.Must(t, log.Close())
		if !bytes.Contains(read(t, image, db), []byte(mark(5))) && bytes.Contains(read(t, image, wal), []byte(mark(5))) {
			return image
		}
	}
	t.Fatal("the writes never stay in the WAL")
	return ""
}

func clone(t *testing.T, dir string) string {
	t.Helper()
	to := t.TempDir()
	if out, err := exec.Command("cp", "-a", dir+"/.", to).CombinedOutput(); err != nil {
		t.Fatalf("cp: %v: %s", err, out)
	}
	return to
}

// execSQL runs a script as another program would, reserving bytes of each page in a VACUUM.
// Only SQLite's C API can reserve them.
func execSQL(t *testing.T, dir string, reserved int32, script string) {
	t.Helper()
	tls := libc.NewTLS()
	var texts []uintptr
	defer func() {
		for _, p := range texts {
			libc.Xfree(tls, p)
		}
		tls.Close()
	}()
	text := func(s string) uintptr {
		p, err := libc.CString(s)
		testaid.Must(t, err)
		texts = append(texts, p)
		return p
	}
	ok := func(code int32) {
		t.Helper()
		if code != lib.SQLITE_OK {
			t.Fatalf("%s: SQLite's error %d", script, code)
		}
	}
	out := tls.Alloc(8)
	defer tls.Free(8)
	ok(lib.Xsqlite3_open(tls, text(filepath.Join(dir, db)), out))
	conn := libc.AtomicLoadPUintptr(out)
	binary.NativeEndian.PutUint32(libc.GoBytes(out, 4), uint32(reserved))
	ok(lib.Xsqlite3_file_control(tls, conn, 0, lib.SQLITE_FCNTL_RESERVE_BYTES, out))
	ok(lib.Xsqlite3_exec(tls, conn, text(script), 0, 0, 0))
	ok(lib.Xsqlite3_close(tls, conn))
}

func read(t *testing.T, dir, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(dir, name))
	testaid.Must(t, err)
	return data
}

func write(t *testing.T, dir, name string, data []byte) {
	t.Helper()
	testaid.Must(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
}

// flip inverts the bits of mask in a file, offset bytes after the first occurrence of text.
func flip(t *testing.T, dir, name, text string, offset int, mask ...byte) {
	t.Helper()
	data := read(t, dir, name)
	at := bytes.Index(data, []byte(text))
	if at < 0 {
		t.Fatalf("%s does not contain %q", name, text)
	}
	for i, m := range mask {
		data[at+offset+i] ^= m
	}
	write(t, dir, name, data)
}

// contents returns all files under dir, except the lock.
func contents(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := make(map[string]string)
	testaid.Must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() && name != db+".lock" {
			all[name] = string(read(t, dir, name))
		}
		return err
	}))
	return all
}

// keelson runs a command, and returns its output followed by its error.
func keelson(t *testing.T, args ...string) (output string, ok bool) {
	t.Helper()
	var out bytes.Buffer
	root := root.New()
	root.SetArgs(args)
	root.SetOut(&out)
	root.SetErr(&out)
	if err := root.ExecuteContext(t.Context()); err != nil {
		return out.String() + err.Error(), false
	}
	return out.String(), true
}

func succeeds(t *testing.T, args ...string) string {
	t.Helper()
	out, ok := keelson(t, args...)
	if !ok {
		t.Fatalf("keelson %q failed:\n%s", args, out)
	}
	return out
}

func fails(t *testing.T, args ...string) string {
	t.Helper()
	out, ok := keelson(t, args...)
	if ok {
		t.Fatalf("keelson %q succeeded:\n%s", args, out)
	}
	return out
}

// advised returns the arguments of the repair command in a message.
func advised(t *testing.T, message string) []string {
	t.Helper()
	command := regexp.MustCompile(`keelson repair( --[^\s;]+)+`).FindString(message)
	if command == "" {
		t.Fatalf("no repair command in:\n%s", message)
	}
	return strings.Fields(strings.ReplaceAll(command, "'", ""))[1:]
}

// start starts a server, and returns what it has logged.
func start(t *testing.T, cfg embed.Config) (*embed.Server, string, error) {
	t.Helper()
	sockets, err := os.MkdirTemp("", "kr") // t.TempDir is too long for a socket
	testaid.Must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(sockets) })
	logger, hook := test.NewNullLogger()
	cfg.ListenClientURLs, cfg.Logger = []string{"unix://" + sockets + "/s"}, logrus.NewEntry(logger)
	s, err := embed.Start(t.Context(), cfg)
	var logged strings.Builder
	for _, e := range hook.AllEntries() {
		logged.WriteString(e.Message + "\n")
	}
	return s, logged.String(), err
}

// refusal returns why a server does not start.
func refusal(t *testing.T, dir string) string {
	t.Helper()
	s, _, err := start(t, embed.Config{DataDir: dir})
	if err == nil {
		testaid.Must(t, s.Close())
		t.Fatal("the server starts")
	}
	return err.Error()
}

func connect(t *testing.T, s *embed.Server) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{Endpoints: s.Endpoints(), Logger: zap.NewNop()})
	testaid.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// serves checks that a server on dir has exactly writes 1 to last, and accepts another. If
// raised, the revision must be far above the lost ones, and those must be compacted.
func serves(t *testing.T, dir string, last int64, raised bool) {
	t.Helper()
	succeeds(t, "check", "--data-dir="+dir)
	s, _, err := start(t, embed.Config{DataDir: dir})
	testaid.Must(t, err)
	defer func() { testaid.Must(t, s.Close()) }()
	c := connect(t, s)
	got, err := c.Get(t.Context(), "/key/", clientv3.WithPrefix())
	testaid.Must(t, err)
	revision := got.Header.Revision
	if got.Count != last || got.Header.ClusterId != clusterID || raised && revision <= 1e9 || !raised && revision != last+1 {
		t.Fatalf("%d keys at revision %d in cluster %x, want %d keys; raised: %t", got.Count, revision, got.Header.ClusterId, last, raised)
	}
	for i, kv := range got.Kvs {
		if n := int64(i + 1); string(kv.Key) != key(n) || string(kv.Value) != value(n) || kv.ModRevision != n+1 {
			t.Errorf("write %d is %q at revision %d, or its value is wrong", n, kv.Key, kv.ModRevision)
		}
	}
	_, err = c.Get(t.Context(), key(1), clientv3.WithRev(last+1))
	if raised != (err != nil) || raised && !strings.Contains(err.Error(), "compacted") {
		t.Errorf("reading revision %d: %v; raised: %t", last+1, err, raised)
	}
	put, err := c.Put(t.Context(), "/next", "")
	if testaid.Must(t, err); put.Header.Revision != revision+1 {
		t.Errorf("revision %d follows %d", put.Header.Revision, revision)
	}
}
