package backup_test

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"io"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
	_ "time/tzdata"

	"filippo.io/age"
	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/drivers/postgres/pgtest"
)

// backupPage is the environment for the commands of docs/backup.md and damage.md: their
// directories, and an S3 server.
type backupPage struct {
	*testing.T
	data, backups string
	storage       *s3mem.Backend
	here          *strings.Replacer // replaces names on the page by those in the test
	env           []string          // exported variables
}

// The places of the page's backups in S3.
const (
	pageBucket = "backups"
	pagePrefix = "production/"
)

func newBackupPage(t *testing.T) *backupPage {
	t.Helper()
	p := &backupPage{T: t, backups: testaid.ShortDir(t), storage: s3mem.New()}
	p.data, _ = clitest.NewData(t)
	testaid.Must(t, p.storage.CreateBucket(pageBucket))
	s3 := httptest.NewTLSServer(gofakes3.New(p.storage, gofakes3.WithLogger(gofakes3.DiscardLog())).Server())
	t.Cleanup(s3.Close)
	t.Cleanup(s3.CloseClientConnections)
	ca := filepath.Join(t.TempDir(), "ca.crt")
	testaid.Must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s3.Certificate().Raw}), 0o600))
	p.here = strings.NewReplacer("/var/lib/keelson", p.data, "/backup/", p.backups+"/", "=/backup ", "="+p.backups+" ",
		"/etc/keelson/s3-ca.crt", ca, "https://s3.example.com:9000", s3.URL)
	return p
}

// serve runs a server until it has made a backup. The backup is due sooner than on the
// page, and the server listens on a socket.
func (p *backupPage) serve(args []string) {
	p.Helper()
	dir := testaid.ShortDir(p.T)
	server := clitest.StartProcess(p.T, dir, p.env, append(slices.Clone(args), "--snapshot-schedule=@every 1s", "--listen-client-urls=unix://"+dir+"/k.sock")...)
	server.Says(clitest.Ready)
	server.Says("backup done")
	server.Signal(syscall.SIGTERM)
	if code := server.Ends(); code != clitest.ExitOK {
		p.Errorf("%q: exit code %d", args, code)
	}
}

// fetch copies a backup from S3 to the local ones.
func (p *backupPage) fetch(as string) {
	p.Helper()
	list, err := p.storage.ListBucket(pageBucket, &gofakes3.Prefix{HasPrefix: true, Prefix: pagePrefix + "keelson-"}, gofakes3.ListBucketPage{})
	testaid.Must(p.T, err)
	i := slices.IndexFunc(list.Contents, func(c *gofakes3.Content) bool { return strings.HasSuffix(c.Key, ".db") })
	if i < 0 {
		p.Fatal("there is no backup in S3")
	}
	object, err := p.storage.GetObject(pageBucket, list.Contents[i].Key, nil)
	testaid.Must(p.T, err)
	content, err := io.ReadAll(object.Contents)
	testaid.Must(p.T, err)
	testaid.Must(p.T, os.WriteFile(filepath.Join(p.backups, as), content, 0o600))
}

// TestBackupPage runs the commands of docs/backup.md, s3.md and damage.md, except those
// for copies by hand, which package test/docs runs.
func TestBackupPage(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	var page []byte
	for _, name := range []string{"backup.md", "damage.md"} {
		text, err := os.ReadFile(filepath.Join("..", "..", "docs", name))
		testaid.Must(t, err)
		page = append(page, text...)
	}
	_, page, found := bytes.Cut(page, []byte("\n## On a schedule\n"))
	if !found {
		t.Fatal("the page has no backups on a schedule")
	}
	s3, err := os.ReadFile(testaid.Path("docs/s3.md"))
	testaid.Must(t, err)
	page = bytes.Replace(page, []byte("## Try a backup"), s3, 1) // that section needs a snapshot from the bucket
	p := newBackupPage(t)
	served, ran := 0, 0
	for line := range strings.Lines(strings.ReplaceAll(string(page), "\\\n", " ")) {
		command, ok := strings.CutPrefix(line, "    ")
		if !ok {
			continue
		}
		fields := clitest.Words(p.here.Replace(strings.TrimSpace(command)))
		switch {
		case fields[0] == "export":
			p.env = append(p.env, fields[1:]...)
		case strings.HasPrefix(fields[0], "KEELSON_DATASTORE="):
			ran++
			t.Run("PostgreSQL", func(t *testing.T) { checkInPostgres(t, filepath.Join(p.backups, "keelson-….db"), fields[2:]) })
		case fields[0] != "keelson":
			t.Errorf("what is %q?", fields)
		case strings.HasPrefix(fields[1], "-"):
			served++
			p.serve(fields[1:])
		default:
			if ran++; ran == 1 {
				p.fetch("keelson-….db")
			}
			clitest.MustRun(t, fields[1:]...)
		}
	}
	if served != 2 || ran != 7 {
		t.Errorf("the pages have %d commands that serve, and %d others", served, ran)
	}
	made, err := filepath.Glob(filepath.Join(p.backups, "keelson-*-*.db"))
	if err != nil || len(made) == 0 {
		t.Errorf("backups in the directory: %q, %v", made, err)
	}
}

// checkInPostgres runs a command on PostgreSQL data that was restored from a file.
func checkInPostgres(t *testing.T, file string, args []string) {
	db := []string{"KEELSON_DATASTORE=" + pgtest.ForTest(t).URL("postgres")}
	if out, errs, code := clitest.Run(t, db, "snapshot", "restore", file); code != clitest.ExitOK {
		t.Fatalf("restore: exit code %d, %s%s", code, out, errs)
	}
	if out, errs, code := clitest.Run(t, db, args...); code != clitest.ExitOK {
		t.Errorf("%q: exit code %d, %s%s", args, code, out, errs)
	}
}

func TestContinuousBackupPage(t *testing.T) {
	tier.Gate(t)
	const bucket = "s3://backups/site-17"
	p := newSiteWithS3(t)
	var commands [][]string // those that are left
	page, err := os.ReadFile("../../docs/continuous-backup.md")
	testaid.Must(t, err)
	here := strings.NewReplacer("\\\n", "", "/var/lib/", p.dir+"/", "/etc/keelson/", p.dir+"/", "/backup/", p.dir+"/")
	for line := range strings.Lines(here.Replace(string(page))) {
		if command, ok := strings.CutPrefix(line, "    keelson "); ok {
			commands = append(commands, strings.Fields(command))
		}
	}
	next := func() (args []string) {
		args, commands = commands[0], commands[1:]
		return args
	}
	start, data := next(), p.dir+"/keelson"
	server, c := p.serve(append(start, "--snapshot-s3-sse=AES256")...)
	first := p.put(c, bucket, "a")
	p.put(c, bucket, "b")
	kill(server)
	testaid.Must(t, os.RemoveAll(data))
	server, c = p.serve(start...)
	p.expect(c, "ab")
	p.put(c, bucket, "c")
	kill(server)
	if out := clitest.MustRun(t, next()...); strings.Count(out, "\n") != 3 || !strings.Contains(out, "restored data") || p.withSSE.Load() == 0 {
		t.Errorf("%d requests for encryption; the status is\n%s", p.withSSE.Load(), out)
	}
	clitest.MustRun(t, next()...)

	// Without the flag, a server that has lost its data stays out, and its advice brings the data back.
	testaid.Must(t, os.RemoveAll(data))
	server, _ = p.serve(start[:2:2]...)
	server.AwaitLog("run keelson restore")
	kill(server)
	restore := next()
	if _, errs, code := clitest.Run(t, nil, append(restore, "--at=10m")...); code != clitest.ExitFailed || !strings.Contains(errs, "outside the restorable window") {
		t.Errorf("before the first backup: exit code %d, %s", code, errs)
	}
	for _, step := range [][2]string{{"--at=" + time.Now().Format(time.RFC3339), "abc"}, {"", "abc"}, {fmt.Sprint("--revision=", first), "a"}} {
		clitest.MustRun(t, append(restore, strings.Fields(step[0])...)...)
		server, c = p.serve(start...)
		p.expect(c, step[1])
		p.put(c, bucket, "a")
		kill(server)
	}

	server, c = p.serve(append(next(), "--snapshot-schedule=@every 1s", "--snapshot-retention=1")...)
	p.put(c, p.dir+"/log", "z")
	server.Says(`"removed":1`)
	server.Signal(syscall.SIGTERM)
	server.Ends()
	restore = next()
	if _, errs, code := clitest.Run(t, nil, restore[:len(restore)-1]...); code != clitest.ExitFailed || !strings.Contains(errs, "set --backup-identity-file") {
		t.Errorf("without the key: exit code %d, %s", code, errs)
	}
	clitest.MustRun(t, restore...)
	clitest.MustRun(t, next()...)
	clitest.MustRun(t, "snapshot", "restore", p.dir+"/daily", "--data-dir="+p.dir+"/from-snapshot", restore[len(restore)-1])
	_, c = p.serve("--data-dir=" + p.dir + "/restored")
	p.expect(c, "az")

	files, err := filepath.Glob(p.dir + "/daily/keelson-*")
	testaid.Must(t, err)
	for _, file := range files {
		sealed, err := os.ReadFile(file)
		testaid.Must(t, err)
		plain, err := age.Decrypt(bytes.NewReader(sealed), p.identity)
		testaid.Must(t, err)
		_, err = io.Copy(io.Discard, plain)
		testaid.Must(t, err)
	}
	if len(files) == 0 || len(commands) > 0 {
		t.Errorf("snapshots: %q; commands that were not run: %q", files, commands)
	}
}
