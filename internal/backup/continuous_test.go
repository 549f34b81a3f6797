package backup_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// continuousPage runs the commands of docs/continuous-backup.md.
type continuousPage struct {
	*testing.T
	dir      string
	commands [][]string // those that are left
	env      []string
	identity *age.X25519Identity
	withSSE  atomic.Int64 // requests
}

func newContinuousPage(t *testing.T) *continuousPage {
	p := &continuousPage{T: t, dir: clitest.ShortDir(t)}
	storage := s3mem.New()
	testaid.Must(t, storage.CreateBucket("backups"))
	handler := gofakes3.New(storage, gofakes3.WithLogger(gofakes3.DiscardLog())).Server()
	s3 := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Amz-Server-Side-Encryption") == "AES256" {
			p.withSSE.Add(1)
		}
		handler.ServeHTTP(w, r)
	}))
	t.Cleanup(s3.Close)
	for name, value := range map[string]string{"AWS_ENDPOINT_URL_S3": s3.URL, "AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret"} {
		t.Setenv(name, value)
		p.env = append(p.env, name+"="+value)
	}
	var err error
	p.identity, err = age.GenerateX25519Identity()
	testaid.Must(t, err)
	testaid.Must(t, os.WriteFile(p.dir+"/backup.key", []byte(p.identity.String()), 0o600))
	testaid.Must(t, os.WriteFile(p.dir+"/backup.pub", []byte(p.identity.Recipient().String()), 0o600))
	page, err := os.ReadFile("../../docs/continuous-backup.md")
	testaid.Must(t, err)
	here := strings.NewReplacer("\\\n", "", "/var/lib/", p.dir+"/", "/etc/keelson/", p.dir+"/", "/backup/", p.dir+"/")
	for line := range strings.Lines(here.Replace(string(page))) {
		if command, ok := strings.CutPrefix(line, "    keelson "); ok {
			p.commands = append(p.commands, strings.Fields(command))
		}
	}
	return p
}

func (p *continuousPage) next() (args []string) {
	args, p.commands = p.commands[0], p.commands[1:]
	return args
}

func (p *continuousPage) serve(args ...string) (*clitest.Process, *clientv3.Client) {
	socket := "unix://" + clitest.ShortDir(p.T) + "/k.sock"
	server := clitest.StartProcess(p.T, p.dir, p.env, append(args, "--listen-client-urls="+socket, "--continuous-backup-interval=20ms")...)
	server.Says(clitest.Ready)
	return server, clitest.Connect(p.T, socket)
}

// put returns once the key can be restored from location.
func (p *continuousPage) put(c *clientv3.Client, location, key string) int64 {
	resp, err := c.Put(p.Context(), key, "")
	testaid.Must(p.T, err)
	testaid.Eventually(p.T, key+" is shipped", func() bool {
		var all []continuous.Timeline
		out, _, _ := clitest.Run(p.T, nil, "snapshot", "status", location, "-w", "json")
		return json.Unmarshal([]byte(out), &all) == nil && len(all[len(all)-1].FullCopies) > 0 && all[len(all)-1].Newest.Revision == resp.Header.Revision
	})
	return resp.Header.Revision
}

func (p *continuousPage) expect(c *clientv3.Client, want string) {
	p.Helper()
	resp, err := c.Get(p.Context(), "", clientv3.WithFromKey())
	testaid.Must(p.T, err)
	got := ""
	for _, kv := range resp.Kvs {
		got += string(kv.Key)
	}
	if got != want {
		p.Fatalf("the keys are %q, want %q", got, want)
	}
}

func kill(server *clitest.Process) {
	server.Signal(syscall.SIGKILL)
	server.Ends()
}

func TestContinuousBackupPage(t *testing.T) {
	const bucket = "s3://backups/site-17"
	p := newContinuousPage(t)
	start, data := p.next(), p.dir+"/keelson"
	server, c := p.serve(append(start, "--snapshot-s3-sse=AES256")...)
	first := p.put(c, bucket, "a")
	p.put(c, bucket, "b")
	kill(server)
	testaid.Must(t, os.RemoveAll(data))
	server, c = p.serve(start...)
	p.expect(c, "ab")
	p.put(c, bucket, "c")
	kill(server)
	if out := clitest.MustRun(t, p.next()...); strings.Count(out, "\n") != 3 || !strings.Contains(out, "restored data") || p.withSSE.Load() == 0 {
		t.Errorf("%d requests for encryption; the status is\n%s", p.withSSE.Load(), out)
	}
	clitest.MustRun(t, p.next()...)

	// Without the flag, a server that has lost its data stays out, and its advice brings the data back.
	testaid.Must(t, os.RemoveAll(data))
	server, _ = p.serve(start[:2:2]...)
	server.Says("run keelson snapshot restore with --force")
	kill(server)
	restore := p.next()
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

	server, c = p.serve(append(p.next(), "--snapshot-schedule=@every 1s", "--snapshot-retention=1")...)
	p.put(c, p.dir+"/log", "z")
	server.Says(`"removed":1`)
	server.Signal(syscall.SIGTERM)
	server.Ends()
	restore = p.next()
	if _, errs, code := clitest.Run(t, nil, restore[:len(restore)-1]...); code != clitest.ExitFailed || !strings.Contains(errs, "set --backup-identity-file") {
		t.Errorf("without the key: exit code %d, %s", code, errs)
	}
	clitest.MustRun(t, restore...)
	clitest.MustRun(t, p.next()...)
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
	if len(files) == 0 || len(p.commands) > 0 {
		t.Errorf("snapshots: %q; commands that were not run: %q", files, p.commands)
	}
}
