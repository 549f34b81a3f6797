package inspect_test

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"database/sql"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

// TestIdentityAdvice: some commands take the key only from the environment.
func TestIdentityAdvice(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "backup.db.age")
	testaid.Must(t, os.WriteFile(file, []byte(agekey.Magic+"\n"), 0o600))
	clitest.Prints(t, clitest.ExitFailed, "import --to=data --from="+file, "set KEELSON_BACKUP_IDENTITY_FILE")
	clitest.Prints(t, clitest.ExitFailed, "ls --from="+file, "set --backup-identity-file")
}

// TestReplaceAdvice: the data that --force replaces can be saved first, and restored.
func TestReplaceAdvice(t *testing.T) {
	t.Parallel()
	data, keys := clitest.NewData(t)
	other := clitest.NewStore(t)
	saved := filepath.Join(t.TempDir(), "saved.db")
	line := "import --from=" + other.Endpoint + " --to=" + data
	clitest.Prints(t, clitest.ExitFailed, line, "copy the directory if its data is damaged, or else save it first with keelson snapshot save FILE --datastore=sqlite --data-dir="+data)
	clitest.MustRun(t, "snapshot", "save", saved, "--datastore=sqlite", "--data-dir="+data)
	clitest.Prints(t, clitest.ExitOK, line+" --force", "0 keys")
	clitest.Prints(t, clitest.ExitOK, "import --force --from="+saved+" --to="+data, fmt.Sprint(keys, " keys"))
}

// undeleteInUse: what exists is printed only if no server uses the database, as from a
// backup. While one does, undelete prints what is gone.
func undeleteInUse(t *testing.T, environ []string) {
	t.Helper()
	undeletes := func(when, want, not string, args ...string) {
		t.Helper()
		out, errs, _ := clitest.Run(t, environ, append([]string{"undelete"}, args...)...)
		if !strings.Contains(out+errs, want) || not != "" && strings.Contains(out, not) {
			t.Errorf("undelete %s, %s: want %q and not %q:\n%s%s", args, when, want, not, out, errs)
		}
	}
	dir := testaid.ShortDir(t)
	url := "unix://" + dir + "/k.sock"
	server := clitest.StartProcess(t, dir, []string{"KEELSON_DATASTORE=" + strings.TrimPrefix(environ[0], "KEELSON_FROM=")}, "--data-dir="+dir, "--listen-client-urls="+url)
	server.Says(clitest.Ready)
	s := &clitest.Store{T: t, Client: clitest.Connect(t, url)}
	s.Object("/registry/configmaps/shop/c", "v1", "ConfigMap", "", `,"data":{"k":"deleted"}`)
	s.Remove("/registry/configmaps/shop/c")
	undeletes("in use", "k: deleted", "k: new", "cm", "-n", "shop")
	undeletes("in use", "was not deleted; for a past version use --revision", "k: new", "cm/a", "-n", "shop")
	server.Signal(syscall.SIGTERM)
	server.Ends()
	undeletes("not in use", "k: new", "k: deleted", "cm", "-n", "shop")
}

// TestObjectsInDatabases: the commands print the same for a database as for its server,
// with and without backups.
func TestObjectsInDatabases(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	const a, b = "/registry/configmaps/shop/a", "/registry/configmaps/shop/b"
	s.Object(b, "v1", "ConfigMap", managed("ci", "01"), `,"data":{"k":"gone"}`) // 2
	s.Object(a, "v1", "ConfigMap", managed("ci", "01"), `,"data":{"k":"old"}`)
	s.Save(dir, 3, 6)
	s.Remove(b) // 4
	_, err := s.Compact(t.Context(), 4)
	testaid.Must(t, err)
	s.Object(a, "v1", "ConfigMap", managed("ci", "02"), `,"data":{"k":"new"}`) // 5
	for name, start := range map[string]func(*testing.T) string{
		"PostgreSQL": func(t *testing.T) string { return pgtest.ForTest(t).URL("postgres") },
		"MariaDB":    func(t *testing.T) string { return mytest.ForTest(t).URL("keelson") },
	} {
		t.Run(name, func(t *testing.T) {
			url := start(t)
			environ := []string{"KEELSON_FROM=" + url}
			if out, errs, code := clitest.Run(t, []string{"KEELSON_TO=" + url}, "import", "--from="+s.Endpoint); code != clitest.ExitOK {
				t.Fatalf("import: %s%s", out, errs)
			}
			for _, tt := range []struct {
				args []string
				want string
			}{
				{[]string{"get", "cm/a", "-n", "shop"}, "k: new"},
				{[]string{"ls", "-n", "shop", "-o", "name"}, "configmap/a\n"},
				{[]string{"log", "-n", "shop"}, `data.k: "old" → "new"`},
				{[]string{"diff", "-n", "shop"}, "+  k: new"},
				{[]string{"undelete", "cm/a", "-n", "shop", "--revision=4"}, "k: old"},
				{[]string{"top"}, "configmaps   shop        1"},
				{[]string{"top", "--writes"}, "ci    configmaps"},
				{[]string{"check", "--objects"}, "1 object, revision 5: all is well"},
				{[]string{"undelete", "cm/b", "-n", "shop", "--from=" + url, "--from=" + dir}, "k: gone"},
			} {
				out, errs, _ := clitest.Run(t, environ, tt.args...) // diff ends with exit code 1
				if !strings.Contains(out, tt.want) {
					t.Errorf("keelson %s: no %q:\n%s%s", fmt.Sprint(tt.args[:2]), tt.want, out, errs)
				}
			}
			undeleteInUse(t, environ)
		})
	}
}

// TestSeveralBackups: several backups and the server together form one history, in which
// the commands mark the parts that none of them has.
func TestSeveralBackups(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	const a, b = "/registry/configmaps/shop/a", "/registry/configmaps/shop/b"
	s.Object(a, "v1", "ConfigMap", "", `,"data":{"k":"1"}`) // 2
	s.Object(b, "v1", "ConfigMap", "", `,"data":{"k":"gone"}`)
	first := s.Save(dir, 3, 6)
	s.Remove(b) // 4
	s.Object(a, "v1", "ConfigMap", "", `,"data":{"k":"2"}`)
	s.Object(a, "v1", "ConfigMap", "", `,"data":{"k":"3"}`) // 6
	_, err := s.Compact(t.Context(), 6)
	testaid.Must(t, err)
	s.Object(a, "v1", "ConfigMap", "", `,"data":{"k":"4"}`) // 7
	second := s.Save(dir, 7, 12)
	s.Object(a, "v1", "ConfigMap", managed("ci", "05"), `,"data":{"k":"5"}`) // 8

	const log = `REVISION   TIME                               BY        OBJECT                CHANGE
2          until 2026-01-02T06:00:00Z         unknown   configmap/a -n shop   created
3          until 2026-01-02T06:00:00Z         unknown   configmap/b -n shop   created
6          2026-01-02T06:00:00Z to 12:00:00Z   unknown   configmap/a -n shop   since revision 3: data.k: "1" → "3"
4-6        2026-01-02T06:00:00Z to 12:00:00Z   unknown   configmap/b -n shop   deleted
7          2026-01-02T06:00:00Z to 12:00:00Z   unknown   configmap/a -n shop   data.k: "3" → "4"
`
	lines := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	code, stdout, stderr := clitest.Exec(t, t.TempDir(), "log", "-n", "shop", "--from="+dir)
	if code != clitest.ExitOK || lines(stdout) != lines(log) || stderr != "" {
		t.Errorf("log: exit code %d\n%s%s", code, stdout, stderr)
	}
	code, stdout, _ = clitest.Exec(t, t.TempDir(), "log", "-n", "shop", "--from="+filepath.Join(dir, "*.db"), "--from="+s.Endpoint)
	if code != clitest.ExitOK || !strings.HasPrefix(lines(stdout), lines(log)+" 8 2026-01-02T03:04:05Z ci configmap/a") {
		t.Errorf("log of backups and the server: exit code %d\n%s", code, stdout)
	}
	gone := "apiVersion: v1\ndata:\n  k: gone\nkind: ConfigMap\nmetadata:\n  name: b\n  namespace: shop\nkeelson: objects printed: 1\n" +
		"keelson: warning: configmap/b -n shop may be outdated: its deletion began in a gap of the history, so changes after revision 3 are unknown\n"
	clitest.Finds(t, dir, gone, "undelete", "cm/b", "-n", "shop", "--from="+s.Endpoint)
	clitest.Finds(t, dir, gone, "undelete", "cm/b", "-n", "shop")
	clitest.Finds(t, dir, "apiVersion: v1\ndata:\n  k: \"4\"\nkind: ConfigMap\nmetadata:\n  name: a\n  namespace: shop\n---\n"+
		strings.Replace(gone, "printed: 1", "printed: 2", 1), "undelete", "cm/b", "cm/a", "-n", "shop")
	clitest.Finds(t, dir, "apiVersion: v1\ndata:\n  k: \"4\"\nkind: ConfigMap\nmetadata:\n  name: a\n  namespace: shop\nkeelson: objects printed: 1\n"+
		"keelson: warning: 1 more object of these types was deleted before the end of PLACE; to print them, name each (keelson log lists them)\n",
		"undelete", "cm", "-n", "shop")
	clitest.Finds(t, dir, "apiVersion: v1\ndata:\n  k: \"1\"\nkind: ConfigMap\nmetadata:\n  name: a\n  namespace: shop\n"+
		"keelson: warning: the history has a gap after revision 3, so the selected state may be much older than 2026-01-02T08:00:00Z; "+
		"keelson log shows the known changes\n"+
		"keelson: using revision 3, the newest one known to be from 2026-01-02T08:00:00Z or earlier\nkeelson: objects printed: 1\n",
		"undelete", "cm/a", "-n", "shop", "--at=2026-01-02T08:00:00Z")
	clitest.Finds(t, dir, "keelson: revision 5: it was compacted: no backup has it; the nearest ones that are known are 3 and 6\nexit code 1\n", "get", "cm/a", "-n", "shop", "--revision=5")
	clitest.Finds(t, dir, "NAME          CREATED                REVISION   SIZE\nconfigmap/a   2026-01-02T03:04:00Z   8          260 B\n", "ls", "-n", "shop", "--from="+s.Endpoint)
	clitest.Finds(t, dir, "configmap/a\n", "get", "cm", "-n", "shop", "-o", "name")
	clitest.Finds(t, dir, "PLACE/"+filepath.Base(second)+": 1 object, revision 7: all is well\n", "check", "--objects")
	clitest.PrintsLine(t, clitest.ExitUsage, "no file matches "+dir+"/*.snap", "log", "--from="+dir+"/*.snap")
	clitest.PrintsLine(t, clitest.ExitFailed, "none.db: no such file", "log", "--from="+dir, "--from=none.db")

	page := clitest.Visit(t, dir, "--from="+s.Endpoint).Get("/changes")
	if !strings.Contains(page, "since revision 3: data.k") {
		t.Errorf("the page does not say since when:\n%s", page)
	}

	// The server that was restored from the first backup lacks the changes in the second
	// one.
	restored := filepath.Join(t.TempDir(), "data")
	clitest.MustRun(t, "snapshot", "restore", first, "--data-dir", restored, "--bump-revision=1000", "--mark-compacted")
	code, stdout, stderr = clitest.Exec(t, t.TempDir(), "log", "cm/a", "-n", "shop", "--from="+dir, "--from="+restored)
	if code != clitest.ExitOK || strings.Count(stdout, "\n") != 2 || !strings.Contains(stderr, second+" was left out: it has another history") || strings.Contains(stderr, first) {
		t.Errorf("log of restored data: exit code %d\n%s%s", code, stdout, stderr)
	}
}

// TestRecreatedBetweenBackups: undelete does not invent the revision of a deletion that no backup
// has, and the command that it advises warns about the gap.
func TestRecreatedBetweenBackups(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	const namespace, a = "/registry/namespaces/shop", "/registry/configmaps/shop/a"
	s.Object(namespace, "v1", "Namespace", "", "")
	s.Object(a, "v1", "ConfigMap", "", `,"data":{"k":"1"}`)
	s.Save(dir, 3, 6)
	s.Object(a, "v1", "ConfigMap", "", `,"data":{"k":"2"}`)
	s.Remove(a)
	s.Remove(namespace)
	s.Object(namespace, "v1", "Namespace", "", "")
	s.Object("/registry/configmaps/other/b", "v1", "ConfigMap", "", "") // 8
	_, err := s.Compact(t.Context(), 8)
	testaid.Must(t, err)
	s.Save(dir, 8, 12)

	for flag, want := range map[string]string{
		"--show-secrets": "was deleted in a gap of the history, after revision 3, and created again",
		"--revision=3":   "after revision 3; objects created or changed since then may be missing or outdated",
	} {
		if code, _, stderr := clitest.Exec(t, t.TempDir(), "undelete", "ns/shop", "--from="+dir, flag); code != clitest.ExitOK || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit code %d\n%s", flag, code, stderr)
		}
	}
}

// TestPostgresIsOnlyRead: commands that only read data in PostgreSQL need no right to
// write. If there is no data, they say so and create nothing.
func TestPostgresIsOnlyRead(t *testing.T) {
	t.Parallel()
	server := pgtest.ForTest(t)
	url := server.URL("postgres")
	dir, keys := clitest.NewData(t)
	work := t.TempDir()
	clitest.MustRun(t, "import", "--from", dir, "--to", url+"&schema=data")

	db, err := sql.Open("pgx", url)
	testaid.Must(t, err)
	defer db.Close()
	for _, statement := range []string{
		"CREATE ROLE reader LOGIN PASSWORD '" + pgtest.Password + "'",
		"GRANT USAGE ON SCHEMA data TO reader", "GRANT SELECT ON ALL TABLES IN SCHEMA data TO reader",
		"ALTER ROLE reader SET default_transaction_read_only = on", "ALTER ROLE reader SET statement_timeout = '1min'",
	} {
		_, err := db.Exec(statement)
		testaid.Must(t, err)
	}
	_, rest, _ := strings.Cut(url, "@")
	reader := "postgres://reader:" + pgtest.Password + "@" + rest + "&schema=data"
	file := filepath.Join(work, "a.db")
	environ := []string{"KEELSON_DATASTORE=" + reader, "KEELSON_FROM=" + reader}
	for _, args := range [][]string{
		{"snapshot", "save", file, "--offline"}, {"import", "--to", filepath.Join(work, "data")}, {"export", "--dry-run"}, {"verify", dir, reader},
	} {
		if out, errs, code := clitest.Run(t, environ, args...); code != clitest.ExitOK || !strings.Contains(out, fmt.Sprintf("%d keys", keys)) {
			t.Errorf("keelson %q as a reader: exit code %d, %s%s", args, code, out, errs)
		}
	}
	clitest.MustRun(t, "verify", dir, file)

	nothing := url + "&schema=nothing"
	environ = []string{"KEELSON_DATASTORE=" + nothing, "KEELSON_FROM=" + nothing}
	for _, args := range [][]string{
		{"snapshot", "save", file + "2", "--offline"}, {"import", "--to", filepath.Join(work, "data2")}, {"export", "--dry-run"}, {"verify", dir, nothing},
	} {
		if out, errs, code := clitest.Run(t, environ, args...); code == clitest.ExitOK || !strings.Contains(errs, "has no keelson data") {
			t.Errorf("keelson %q of nothing: exit code %d, %s%s", args, code, out, errs)
		}
	}
	var schemas int
	testaid.Must(t, db.QueryRow("SELECT count(*) FROM pg_namespace WHERE nspname = 'nothing'").Scan(&schemas))
	if schemas != 0 {
		t.Error("a schema was made")
	}
}

func TestReadingMistakes(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	from := " --from=" + s.Endpoint
	s.Set("/registry/configmaps/shop/a", `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"other","namespace":"shop"}}`)
	s.Remove("/registry/configmaps/shop/a")
	clitest.Prints(t, clitest.ExitFailed, "undelete cm/a -n shop"+from, "holds an object with another name")
	clitest.Prints(t, clitest.ExitFailed, "get cm/a -n shop --at=2999-01-01"+from, "is in the future")
	clitest.PrintsLine(t, clitest.ExitUsage, "the name of an object is empty", "undelete", "cm", "", "--from="+s.Endpoint)
	_, _, stderr := clitest.Exec(t, t.TempDir(), "ls", "--dial-timeout=1ms", "--from=http://127.0.0.1:0,http://root:hun/ter@127.0.0.1:0")
	if !strings.Contains(stderr, "cannot be reached") || strings.Contains(stderr, "hun/ter") {
		t.Errorf("the password is not left out: %s", stderr)
	}

	s.Object("/registry/configmaps/shop/b", "v1", "ConfigMap", "", "")
	clitest.AddUsers(t, s.Client)
	clitest.Prints(t, clitest.ExitUnchecked, "check --objects --etcd-prefix=/ --user=app:secret"+from, "may not read were not checked")
	clitest.Prints(t, clitest.ExitFailed, "ls --user=app"+from, "set both --user and ETCDCTL_PASSWORD")
}

func TestReadingAcrossRestore(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	first, abandoned := filepath.Join(dir, "1.db"), filepath.Join(dir, "2.db")
	save := func(file string) {
		s.Set("/registry/x", "y")
		resp, err := s.Get(t.Context(), "x")
		testaid.Must(t, err)
		_, err = s.Compact(t.Context(), resp.Header.Revision)
		testaid.Must(t, err)
		clitest.MustRun(t, "snapshot", "save", file, "--endpoints="+s.Endpoint)
		testaid.Must(t, os.Chtimes(file, time.Time{}, time.Now().Add(-time.Hour)))
	}
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", "")
	save(first)
	page := clitest.Visit(t, s.Endpoint)
	s.Object("/registry/configmaps/shop/ghost", "v1", "ConfigMap", "", "")
	page.Shows("ghost", true)
	save(abandoned)
	s.Stop()

	restored := filepath.Join(t.TempDir(), "data")
	clitest.MustRun(t, "snapshot", "restore", first, "--data-dir", restored, "--bump-revision=0")
	s.Server = clitest.Embed(t, embed.Config{DataDir: restored, ListenClientURLs: []string{s.Endpoint}})
	defer s.Stop() // before its directory is removed
	page.Shows("ghost", false)
	clitest.Prints(t, clitest.ExitOK, "log -n shop --from="+abandoned+" --from="+s.Endpoint, "2.db was left out: it has a higher revision than")
	testaid.Must(t, os.Chtimes(first, time.Time{}, time.Now()))
	clitest.Prints(t, clitest.ExitOK, "log -n shop --from="+dir, "2.db has a higher revision than", "if the store was restored")
}

func TestPrefixDetection(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	from := " --from=" + s.Endpoint
	prints(t, clitest.ExitUnchecked, "check --objects"+from, "--etcd-prefix", "nothing was checked")
	const configMap = `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a","namespace":"shop"}}`
	s.Set("/kubernetes.io/configmaps/shop/a", configMap)
	s.Set("/kubernetes.io/test.io/roles/shop/a", `{"apiVersion":"test.io/v1","kind":"Role","metadata":{"name":"a","namespace":"shop"}}`)
	s.Set("/openshift.io/routes/shop/web", "{")
	s.Set("/openshift.io/roles/shop/old", "{")
	prints(t, clitest.ExitOK, "ls -n shop"+from, "using --etcd-prefix=/kubernetes.io,", "configmap/a", "/openshift.io/routes/shop/web")
	prints(t, clitest.ExitFailed, "check --objects"+from, "object: /openshift.io/routes/shop/web")
	s.Set("/tenant/configmaps/shop/a", configMap)
	prints(t, clitest.ExitUnchecked, "check --objects"+from, "such as /kubernetes.io, /tenant")
	prints(t, clitest.ExitOK, "check --objects --etcd-prefix=tenant"+from, "1 object", "all is well")
}

func TestCompressedSnapshots(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", "", "")
	s.Stop()
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "plain.db")
	clitest.MustRun(t, "snapshot", "save", file, "--data-dir="+s.Dir)
	plain, err := os.ReadFile(file)
	testaid.Must(t, err)
	var gzipped, zipped bytes.Buffer
	g, z := gzip.NewWriter(&gzipped), zip.NewWriter(&zipped)
	member, err := z.Create("etcd-snapshot")
	testaid.Must(t, err)
	testaid.Must(t, errors.Join(clitest.ErrOf(g.Write(plain)), g.Close(), clitest.ErrOf(member.Write(plain)), z.Close()))
	for name, data := range map[string][]byte{"a.gz": gzipped.Bytes(), "b.zip": zipped.Bytes()} {
		testaid.Must(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
		prints(t, clitest.ExitOK, "ls -n shop --from="+filepath.Join(dir, name), "configmap/a")
		testaid.Must(t, os.WriteFile(filepath.Join(dir, "cut-"+name), data[:len(data)-9], 0o600))
	}
	testaid.Must(t, os.WriteFile(filepath.Join(dir, "c.xz"), []byte("\xfd7zXZ\x00"), 0o600))
	prints(t, clitest.ExitOK, "log -n shop --from="+dir, "configmap/a", "cut-a.gz was left out", "cut-b.zip was left out", "c.xz was left out")
	gzipped.Reset()
	g.Reset(&gzipped)
	testaid.Must(t, errors.Join(clitest.ErrOf(g.Write(append(make([]byte, 257), "ustar"...))), g.Close()))
	testaid.Must(t, os.WriteFile(filepath.Join(dir, "d.tgz"), gzipped.Bytes(), 0o600))
	prints(t, clitest.ExitFailed, "ls -n shop --from="+filepath.Join(dir, "d.tgz"), "a tar archive")
}

func TestMistypedSelectionAndSource(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", "")
	clitest.Prints(t, clitest.ExitOK, "diff -n typo --from="+s.Endpoint, "nothing was compared")
	if out := clitest.Prints(t, clitest.ExitOK, "diff -n shop --revision=2 --from="+s.Endpoint); out != "" {
		t.Errorf("equal sides:\n%s", out)
	}
	s.Object("/registry/configmaps/default/app", "v1", "ConfigMap", managed("one", "01"), "")
	clitest.Prints(t, clitest.ExitOK, "diff --revision=3 --from="+s.Endpoint, "only the namespace default was compared")
	clitest.Prints(t, clitest.ExitOK, "log --since=2200-01-01T00:00:00Z --from="+s.Endpoint, "no changes found", "use -n or -A")
	// On a busy machine, so short a limit can expire before the first attempt to connect.
	for code, line := range map[int]string{
		clitest.ExitFailed: "get cm --from=127.0.0.1:0",
		clitest.ExitUsage:  "diff --to=localhost:0 --from=" + s.Endpoint,
	} {
		clitest.Settles(t, code, line+" --dial-timeout=500ms", "does a server run there")
	}
}

func TestAtWarnsOfAGap(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	create := func(hour string) {
		s.Object("/registry/configmaps/shop/c"+hour, "v1", "ConfigMap", `"creationTimestamp":"2026-01-02T`+hour+`:00:00Z",`, "")
	}
	create("05")
	s.Save(dir, 2, 6)
	for _, hour := range []string{"07", "09", "11", "13", "15"} {
		create(hour)
	}
	_, err := s.Compact(t.Context(), 5)
	testaid.Must(t, err)
	for at, want := range map[string]bool{"05:30": false, "06:30": true, "10:00": true, "14:00": false} {
		code, _, stderr := clitest.Exec(t, t.TempDir(), "diff", "-n", "shop", "--summary", "--at=2026-01-02T"+at+":00Z", "--from="+dir, "--from="+s.Endpoint)
		if code != 1 || strings.Contains(stderr, "the history has a gap after revision 2,") != want {
			t.Errorf("--at=%s: exit code %d, want a warning: %t\n%s", at, code, want, stderr)
		}
	}
}

// TestFromS3: commands read a backup in S3 without a local copy.
func TestFromS3(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	s.Object("/registry/configmaps/shop/a", "v1", "ConfigMap", managed(), "")
	file := filepath.Join(t.TempDir(), "backup.db")
	if code, stdout, stderr := clitest.Exec(t, t.TempDir(), "snapshot", "save", file, "--endpoints="+s.Endpoint); code != clitest.ExitOK {
		t.Fatalf("save: %s%s", stdout, stderr)
	}
	backup, err := os.ReadFile(file)
	testaid.Must(t, err)
	storage := s3mem.New()
	testaid.Must(t, storage.CreateBucket("backups"))
	const name = "keelson-00000000000000aa-2-20260102T060000Z.db"
	for name, content := range map[string][]byte{"production/a.db": backup, "cut.db": backup[:len(backup)/2], "plain/db": backup[:len(backup)-sha256.Size], "hourly/" + name: backup, "hourly/keelson.try": nil, "state.db/" + name: backup} {
		_, err := storage.PutObject("backups", name, map[string]string{"Last-Modified": "Mon, 02 Jan 2006 15:04:05 GMT"}, bytes.NewReader(content), int64(len(content)), nil)
		testaid.Must(t, err)
	}
	server := httptest.NewServer(gofakes3.New(storage, gofakes3.WithLogger(gofakes3.DiscardLog())).Server())
	t.Cleanup(server.Close)
	for _, tt := range []struct {
		code       int
		args, want string
	}{
		{clitest.ExitOK, "get cm -n shop -o name --from=s3://backups/production/a.db", "configmap/a\n"},
		{clitest.ExitOK, "import --dry-run --from=s3://backups/production/a.db", "s3://backups/production/a.db contains revision 2,"},
		{clitest.ExitFailed, "get cm --from=s3://backups/none.db", "s3://backups/none.db: The specified key does not exist"},
		{clitest.ExitFailed, "get cm --from=s3://backups/cut.db", "s3://backups/cut.db: "},
		{clitest.ExitFailed, "get cm --from=s3://backups", "s3://backups/cut.db: "},
		{clitest.ExitFailed, "get cm --from=s3://backups/nothing", "s3://backups/nothing: The specified key does not exist"},
		{clitest.ExitUsage, "get cm --from=s3://backups/production/b*", "no object matches s3://backups/production/b*"},
		{clitest.ExitOK, "log cm -n shop --from=s3://backups/hourly", "configmap/a -n shop"},
		{clitest.ExitOK, "log cm -n shop --from=s3://backups/hourly/keelson-*.db --from=s3://backups/production/a.db", "configmap/a -n shop"},
		{clitest.ExitOK, "snapshot restore s3://backups/production/a.db --data-dir=data", "restored s3://backups/production/a.db into "},
		{clitest.ExitOK, "snapshot restore s3://backups/state.db --data-dir=data", "restored s3://backups/state.db/" + name},
		{clitest.ExitFailed, "snapshot restore s3://backups/cut.db --data-dir=data", "nothing was changed"},
		{clitest.ExitFailed, "snapshot restore s3://backups/plain/db --data-dir=data", "the file has no checksum"},
		{clitest.ExitUsage, "export --from=s3://backups/production/a.db --to=s3://backups/b.db", "export cannot write to"},
	} {
		cmd := clitest.Command(t.TempDir(), strings.Fields(tt.args)...)
		cmd.Env = append(cmd.Env, "AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b", "AWS_ENDPOINT_URL_S3="+server.URL, "AWS_CA_BUNDLE=/of/others")
		out, _ := cmd.CombinedOutput()
		if code := cmd.ProcessState.ExitCode(); code != tt.code || !strings.Contains(string(out), tt.want) {
			t.Errorf("keelson %s: exit code %d, %s", tt.args, code, out)
		}
	}
}

func TestUndeleteReportsBackupsWithoutHeader(t *testing.T) {
	t.Parallel()
	s, dir := clitest.NewStore(t), t.TempDir()
	s.Object("/registry/configmaps/shop/app", "v1", "ConfigMap", "", "")
	prints(t, clitest.ExitOK, "snapshot save "+filepath.Join(dir, "sound.db")+" --endpoints="+s.Endpoint)
	testaid.Must(t, os.WriteFile(filepath.Join(dir, "empty.db"), nil, 0o600))
	testaid.Must(t, os.WriteFile(filepath.Join(dir, "zeros.db"), make([]byte, 8192), 0o600))
	prints(t, clitest.ExitOK, "undelete cm/app -n shop --from="+dir, "objects printed: 1", "empty.db was left out", "zeros.db was left out")
}

func TestReadingNamesTheVariable(t *testing.T) {
	t.Parallel()
	s := clitest.NewStore(t)
	putDeleted(s, "configmaps/shop/app", "v1", "ConfigMap", "", "")
	note := "KEELSON_FROM selects the source " + s.Endpoint
	for args, want := range map[string]int{"get cm": 1, "log": 1, "diff": 1, "top": 1, "undelete cm": 1, "get cm --from=" + s.Endpoint: 0} {
		if _, stderr, _ := clitest.Run(t, []string{"KEELSON_FROM=" + s.Endpoint}, strings.Fields(args)...); strings.Count(stderr, note) != want {
			t.Errorf("%s: want %d notes:\n%s", args, want, stderr)
		}
	}
}

func TestHelpNamesRetainedHistory(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"diff", "top"} {
		help := strings.Join(strings.Fields(clitest.MustRun(t, command, "--help")), " ")
		if strings.Count(help, "last compaction") != strings.Count(help, "last compaction, or the start of the retained history") {
			t.Errorf("%s:\n%s", command, help)
		}
	}
}
