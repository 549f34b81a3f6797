package transfer_test

import (
	"bytes"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// newKine creates a database as k3s leaves it, and returns the directory of k3s.
func newKine(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	path := filepath.Join(dir, "server", "db", "state.db")
	testaid.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	db, err := sql.Open("sqlite", path)
	testaid.Must(t, err)
	for _, statement := range []string{
		`CREATE TABLE kine (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT, created INTEGER, deleted INTEGER,
			create_revision INTEGER, prev_revision INTEGER, lease INTEGER, value BLOB, old_value BLOB)`,
		`INSERT INTO kine VALUES (1, 'compact_rev_key', 1, 0, 0, 2, 0, '', NULL)`,
		`INSERT INTO kine VALUES (2, 'a', 1, 0, 0, 0, 0, 'one', NULL), (4, 'b', 1, 0, 0, 0, 60, 'two', NULL), (5, 'a', 0, 0, 2, 2, 0, 'three', 'one')`,
	} {
		_, err := db.Exec(statement)
		testaid.Must(t, err)
	}
	testaid.Must(t, db.Close())
	return dir
}

// TestMoves imports from kine to keelson, and moves on to a snapshot and to another
// keelson. Existing data is replaced only on request.
func TestMoves(t *testing.T) {
	t.Parallel()
	k3s, here := newKine(t), t.TempDir()
	dir, file, again := filepath.Join(here, "data"), filepath.Join(here, "snapshot.db"), filepath.Join(here, "again")
	counts := "revision 5, compacted 2, 2 keys, 3 versions in 3 revisions, 1 leases"
	clitest.PrintsLine(t, clitest.ExitOK, "nothing was written; "+k3s, "import", "--from", k3s, "--dry-run")
	clitest.Prints(t, clitest.ExitOK, "import --from="+k3s+" --to="+dir, "copied everything from "+k3s, counts)
	clitest.PrintsLine(t, clitest.ExitOK, "the same: ", "verify", k3s, dir)
	clitest.PrintsLine(t, clitest.ExitFailed, "has data already: nothing was changed; --force", "import", "--from", k3s, "--to", dir)
	clitest.Prints(t, clitest.ExitOK, "import --force --from="+k3s+" --to="+dir, counts)
	clitest.PrintsLine(t, clitest.ExitOK, counts, "export", "--from", dir, "--to", file)
	clitest.PrintsLine(t, clitest.ExitFailed, "already exists", "export", "--from", dir, "--to", file)
	clitest.PrintsLine(t, clitest.ExitOK, counts, "export", "--from", "kine:"+k3s, "--to", file, "--force")
	clitest.PrintsLine(t, clitest.ExitOK, counts, "import", "--from", file, "--to", again)
	clitest.PrintsLine(t, clitest.ExitOK, "the same: revision 5, compacted 2: 2 keys, 3 versions, 1 leases", "verify", again, k3s)
}

// TestMovesCopy: a copy of keelson's database has the same data as the data directory,
// and commands do not change it. The same holds for the file in the directory.
func TestMovesCopy(t *testing.T) {
	t.Parallel()
	dir, keys := clitest.NewData(t)
	backup, here := t.TempDir(), t.TempDir()
	original, file := filepath.Join(dir, "keelson.db"), filepath.Join(backup, "keelson.db")
	db, err := sql.Open("sqlite", "file:"+original+"?mode=ro")
	testaid.Must(t, err)
	_, err = db.Exec("VACUUM INTO ?", file)
	testaid.Must(t, err)
	testaid.Must(t, db.Close())
	before, err := os.ReadFile(file)
	testaid.Must(t, err)
	clitest.PrintsLine(t, clitest.ExitOK, fmt.Sprintf("%d keys", keys), "import", "--from", file, "--to", filepath.Join(here, "data"))
	clitest.PrintsLine(t, clitest.ExitOK, "the same: ", "verify", file, dir)
	clitest.PrintsLine(t, clitest.ExitOK, "the same: ", "verify", original, filepath.Join(here, "data"))
	clitest.PrintsLine(t, clitest.ExitUsage, "for other places use keelson import", "snapshot", "restore", file, "--dry-run")
	clitest.PrintsLine(t, clitest.ExitFailed, "an SQLite database: if it belongs to keelson or kine, use keelson import", "snapshot", "status", file)
	after, err := os.ReadFile(file)
	testaid.Must(t, err)
	if files, err := os.ReadDir(backup); err != nil || len(files) != 1 || !bytes.Equal(before, after) {
		t.Errorf("the copy was changed; there are %v, %v", files, err)
	}

	testaid.Must(t, os.WriteFile(file, before[:len(before)/2], 0o600))
	temporary := t.TempDir()
	for from, want := range map[string]int{file: clitest.ExitFailed, original: clitest.ExitOK} {
		other := filepath.Join(here, "other.db") // with another name, and not in a data directory
		testaid.Must(t, snapshot.CopyFile(other, from))
		cmd := clitest.Command(here, "import", "--dry-run", "--from", other)
		cmd.Env = append(cmd.Env, "TMPDIR="+temporary)
		out, _ := cmd.CombinedOutput()
		if code := cmd.ProcessState.ExitCode(); code != want || !strings.Contains(string(out), other) {
			t.Errorf("a copy of %s: exit code %d, %s", from, code, out)
		}
		testaid.Must(t, os.Remove(other))
	}
	if files, err := os.ReadDir(temporary); err != nil || len(files) > 0 {
		t.Errorf("copies are left: %v, %v", files, err)
	}

	socket := testaid.ShortDir(t) + "/k.sock"
	p := clitest.StartProcess(t, dir, nil, "--data-dir="+dir, "--listen-client-urls=unix://"+socket)
	p.Says(clitest.Ready)
	clitest.PrintsLine(t, clitest.ExitFailed, "stop that process, or read the running server", "import", "--from", original, "--dry-run")
	link := filepath.Join(here, "current.db")
	testaid.Must(t, os.Symlink(original, link))
	clitest.PrintsLine(t, clitest.ExitFailed, "in use by another process", "import", "--from", link, "--dry-run")

	client := clitest.Connect(t, "unix://"+socket)
	for range 6 { // too large for the journal
		_, err := client.Put(t.Context(), "new", strings.Repeat("n", 300<<10))
		testaid.Must(t, err)
	}
	other := filepath.Join(here, "other.db")
	testaid.Must(t, errors.Join(snapshot.CopyFile(other, original), snapshot.CopyFile(other+"-wal", original+"-wal")))
	clitest.PrintsLine(t, clitest.ExitFailed, "keelson repair", "import", "--from", other, "--dry-run")
	testaid.Must(t, snapshot.CopyFile(other+"-batches", original+"-batches"))
	clitest.PrintsLine(t, clitest.ExitOK, fmt.Sprintf("%d keys", keys+1), "import", "--from", other, "--dry-run")
	wal, err := os.ReadFile(other + "-wal")
	testaid.Must(t, err)
	wal[len(wal)/4] ^= 1 // acknowledged records follow the damaged one
	testaid.Must(t, os.WriteFile(other+"-wal", wal, 0o600))
	clitest.PrintsLine(t, clitest.ExitFailed, "corrupt", "import", "--from", other, "--dry-run")
}

// TestNoTemporaryDirectory: temporary files are written next to the destination, and
// deleted afterwards.
func TestNoTemporaryDirectory(t *testing.T) {
	t.Parallel()
	dir, _ := clitest.NewData(t)
	here := t.TempDir()
	file := filepath.Join(here, "copy.db")
	testaid.Must(t, snapshot.CopyFile(file, filepath.Join(dir, "keelson.db")))
	socket := "unix://" + testaid.ShortDir(t) + "/k.sock"
	p := clitest.StartProcess(t, dir, nil, "--data-dir="+dir, "--listen-client-urls="+socket)
	p.Says(clitest.Ready)
	for i, args := range [][]string{
		{"import", "--from", file, "--to"}, {"import", "--from", socket, "--to"}, {"import", "--no-snapshot", "--from", socket, "--to"}, {"export", "--from", socket, "--to"},
	} {
		to := filepath.Join(here, fmt.Sprint("to", i))
		cmd := clitest.Command(here, append(args, to)...)
		cmd.Env = append(cmd.Env, "TMPDIR="+filepath.Join(here, "none"))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("keelson %q: %v, %s", args, err, out)
		}
	}
	if files, err := os.ReadDir(here); err != nil || len(files) != 5 {
		t.Errorf("there are %v, %v", files, err)
	}
}

// TestDryRuns: a dry run reads everything, and fails if the command would currently be
// refused. What is always refused fails at once.
func TestDryRuns(t *testing.T) {
	t.Parallel()
	dir, keys := clitest.NewData(t)
	k3s, work := newKine(t), t.TempDir()
	file := filepath.Join(work, "a.db")
	clitest.MustRun(t, "export", "--from", dir, "--to", file)
	for _, c := range []struct {
		refused, want string
		args          []string
	}{
		{dir + " has data already", "2 keys", []string{"import", "--from", k3s, "--to", dir}},
		{"", "2 keys", []string{"import", "--from", k3s, "--to", filepath.Join(work, "new")}},
		{file + " already exists", "2 keys", []string{"export", "--from", k3s, "--to", file}},
		{"", "2 keys", []string{"export", "--from", k3s, "--to", file, "--force"}},
		{dir + " has data already", fmt.Sprintf("%d keys", keys), []string{"snapshot", "restore", file, "--data-dir", dir}},
		{"", "compacted 1119", []string{"snapshot", "restore", file, "--data-dir", dir, "--force", "--bump-revision=1000", "--mark-compacted"}},
	} {
		out, errs, code := clitest.Run(t, nil, append(c.args, "--dry-run")...)
		want := clitest.ExitOK
		if c.refused != "" {
			want = clitest.ExitFailed
		}
		said := strings.Contains(errs, "the command would currently be refused: "+c.refused)
		if code != want || said != (c.refused != "") || !strings.Contains(out, c.want) {
			t.Errorf("keelson %q: exit code %d, %s%s", c.args, code, out, errs)
		}
	}
	if _, errs, code := clitest.Run(t, nil, "snapshot", "restore", file, "--dry-run", "--bump-revision=9223372036854775000", "--mark-compacted"); code != clitest.ExitFailed || !strings.Contains(errs, "cannot be raised") {
		t.Errorf("a revision that is too large: exit code %d, %s", code, errs)
	}
	if files, err := os.ReadDir(work); err != nil || len(files) != 1 {
		t.Errorf("there are %v, %v", files, err)
	}
}

// TestPipes: commands refuse a pipe instead of waiting for it.
func TestPipes(t *testing.T) {
	t.Parallel()
	pipe := filepath.Join(t.TempDir(), "pipe")
	testaid.Must(t, syscall.Mkfifo(pipe, 0o600))
	clitest.PrintsLine(t, clitest.ExitUsage, "neither a file nor a directory", "import", "--dry-run", "--from", pipe)
	clitest.PrintsLine(t, clitest.ExitFailed, "neither a file nor a directory", "import", "--dry-run", "--from", "kine:"+pipe)
	clitest.PrintsLine(t, clitest.ExitUsage, "neither a file nor a directory", "snapshot", "restore", pipe, "--dry-run")
	clitest.PrintsLine(t, clitest.ExitFailed, "is not a file", "snapshot", "status", pipe)
}

// TestMovesRefusedEarly: a destination that must not be written is refused before the
// source is read, which may take long or, as here, fail.
func TestMovesRefusedEarly(t *testing.T) {
	t.Parallel()
	dir, _ := clitest.NewData(t)
	file := filepath.Join(t.TempDir(), "taken.db")
	testaid.Must(t, os.WriteFile(file, nil, 0o600))
	const nobody = "http://127.0.0.1:1"
	clitest.PrintsLine(t, clitest.ExitFailed, "has data already: nothing was changed; --force", "import", "--from", nobody, "--to", dir)
	clitest.PrintsLine(t, clitest.ExitFailed, "has data already: nothing was changed; --force", "snapshot", "restore", file, "--data-dir", dir)
	clitest.PrintsLine(t, clitest.ExitFailed, file+" already exists", "export", "--from", nobody, "--to", file)
	clitest.PrintsLine(t, clitest.ExitFailed, file+" already exists", "snapshot", "save", file, "--endpoints", nobody)

	socket := testaid.ShortDir(t) + "/k.sock"
	p := clitest.StartProcess(t, dir, nil, "--data-dir="+dir, "--listen-client-urls=unix://"+socket)
	p.Says(clitest.Ready)
	clitest.PrintsLine(t, clitest.ExitFailed, "a server uses it", "import", "--from", nobody, "--to", dir)
	clitest.PrintsLine(t, clitest.ExitFailed, "a server uses it", "import", "--force", "--from", nobody, "--to", dir)
	clitest.PrintsLine(t, clitest.ExitFailed, "nothing was written; use --existing", "export", "--from", nobody, "--to", "unix://"+socket)
}

func TestMoveUsage(t *testing.T) {
	t.Parallel()
	k3s := newKine(t)
	nowhere := filepath.Join(t.TempDir(), "none.db")
	clitest.PrintsLine(t, clitest.ExitUsage, "--from is missing", "import", "--to", "x")
	clitest.PrintsLine(t, clitest.ExitUsage, "--to is missing", "import", "--from", k3s)
	database := "postgres://keelson@127.0.0.1:1/keelson"
	clitest.PrintsLine(t, clitest.ExitUsage, "--from and --to are both", "import", "--from", database, "--to", database, "--force")
	clitest.PrintsLine(t, clitest.ExitUsage, "is not a place for keelson's data", "import", "--from", k3s, "--to", "http://127.0.0.1:1")
	clitest.PrintsLine(t, clitest.ExitUsage, "export cannot write to x/", "export", "--from", k3s, "--to", "x/")
	clitest.PrintsLine(t, clitest.ExitUsage, "--etcd-version 3.4: use one of 3.7, 3.6, 3.5", "export", "--from", k3s, "--to", "x.db", "--etcd-version=3.4")
	clitest.PrintsLine(t, clitest.ExitUsage, "unexpected argument", "import", k3s)
	clitest.PrintsLine(t, clitest.ExitUsage, "name two places", "verify", k3s)
	clitest.PrintsLine(t, clitest.ExitUsage, "oracle://… is an unknown type of place", "import", "--dry-run", "--from", "oracle://x")
	clitest.PrintsLine(t, clitest.ExitUsage, "URL of kine's datastore", "import", "--dry-run", "--from", "kine:oracle://x")
	clitest.PrintsLine(t, clitest.ExitFailed, nowhere, "import", "--dry-run", "--from", nowhere)
	clitest.PrintsLine(t, clitest.ExitFailed, "no server/db/state.db", "import", "--dry-run", "--from", "kine:"+t.TempDir())
	clitest.PrintsLine(t, clitest.ExitUsage, "127.0.0.1:0", "verify", k3s, "http://127.0.0.1:0", "--dial-timeout=10ms")
	clitest.PrintsLine(t, clitest.ExitUsage, "not a duration", "verify", k3s, "http://127.0.0.1:1", "--dial-timeout=x")
}

// TestMovePasswords: a password can come from a variable, causes a warning on the command
// line, and is never shown.
func TestMovePasswords(t *testing.T) {
	t.Parallel()
	for _, endpoint := range []string{
		"kine:postgres://u:secret@127.0.0.1:1/d", "kine:postgres://u@127.0.0.1:1/d?password=secret", "mysql://u:secret@tcp(127.0.0.1:1)/d",
	} {
		_, stdout, stderr := clitest.Exec(t, t.TempDir(), "import", "--dry-run", "--from", endpoint)
		if strings.Contains(stdout+stderr, "secret") || strings.Count(stderr, "\n") != 2 || !strings.Contains(stderr, "every user of this machine") || !strings.Contains(stderr, "127.0.0.1") {
			t.Errorf("%s: %s%s", endpoint, stdout, stderr)
		}
		cmd := clitest.Command(t.TempDir(), "import", "--dry-run")
		cmd.Env = append(cmd.Env, "KEELSON_FROM="+endpoint)
		out, err := cmd.CombinedOutput()
		if text := string(out); err == nil || strings.Contains(text, "secret") || testaid.Says(t, text, "every user") || !strings.Contains(text, "127.0.0.1") {
			t.Errorf("KEELSON_FROM=%s: %v: %s", endpoint, err, text)
		}
	}
}

func TestExportConflictAdvice(t *testing.T) {
	t.Parallel()
	from, to := clitest.NewStore(t), clitest.NewStore(t)
	from.Set("/k", "v")
	testaid.Must(t, errors.Join(clitest.ErrOf(from.RoleAdd(t.Context(), "ours")), clitest.ErrOf(to.RoleAdd(t.Context(), "theirs"))))
	args := []string{"export", "--from", from.Endpoint, "--to", to.Endpoint}
	clitest.Prints(t, clitest.ExitFailed, strings.Join(args, " "), "remove them there")
	testaid.Must(t, clitest.ErrOf(to.RoleDelete(t.Context(), "theirs")))
	clitest.MustRun(t, args...)
	testaid.Must(t, clitest.ErrOf(to.RoleGet(t.Context(), "ours")))
	clitest.Finds(t, to.Endpoint, "v", "get", "/k")
}
