package backup_test

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestContinuousBackupAdvice loses the data of a server with a continuous backup, follows the advice, and then encrypts the backups.
func TestContinuousBackupAdvice(t *testing.T) {
	tier.Gate(t)
	const bucket = "s3://backups/site-17"
	p := newSiteWithS3(t)
	data, identity := p.dir+"/keelson", "--backup-identity-file="+p.dir+"/backup.key"
	start := []string{"--data-dir=" + data, "--continuous-backup=" + bucket, "--restore-if-empty"}
	restore := []string{"snapshot", "restore", bucket, "--force", "--data-dir=" + data}
	server, c := p.serve(append(start, "--snapshot-s3-sse=AES256")...)
	first := p.put(c, bucket, "a")
	p.put(c, bucket, "b")
	kill(server)
	testaid.Must(t, os.RemoveAll(data))
	server, c = p.serve(start...)
	p.expect(c, "ab")
	p.put(c, bucket, "c")
	kill(server)
	if out := clitest.MustRun(t, "snapshot", "status", bucket); strings.Count(out, "\n") != 3 || !strings.Contains(out, "restored data") || p.withSSE.Load() == 0 {
		t.Errorf("%d requests for encryption; the status is\n%s", p.withSSE.Load(), out)
	}
	clitest.MustRun(t, append(restore, "--dry-run")...)

	// Without the flag, a server that has lost its data stays out, and its advice brings the data back.
	testaid.Must(t, os.RemoveAll(data))
	server, _ = p.serve(start[:2:2]...)
	server.AwaitLog("run keelson restore")
	kill(server)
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

	server, c = p.serve("--data-dir="+data, "--continuous-backup="+p.dir+"/log", "--backup-encrypt-to="+p.dir+"/backup.pub",
		"--snapshot-dir="+p.dir+"/daily", "--snapshot-schedule=@every 1s", "--snapshot-retention=1")
	p.put(c, p.dir+"/log", "z")
	server.Says(`"removed":1`)
	server.Signal(syscall.SIGTERM)
	server.Ends()
	restore = []string{"snapshot", "restore", p.dir + "/log", "--data-dir=" + p.dir + "/restored"}
	if _, errs, code := clitest.Run(t, nil, restore...); code != clitest.ExitFailed || !strings.Contains(errs, "set --backup-identity-file") {
		t.Errorf("without the key: exit code %d, %s", code, errs)
	}
	clitest.MustRun(t, append(restore, identity)...)
	clitest.MustRun(t, "snapshot", "status", p.dir+"/daily", identity)
	clitest.MustRun(t, "snapshot", "restore", p.dir+"/daily", "--data-dir="+p.dir+"/from-snapshot", identity)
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
	if len(files) == 0 {
		t.Error("there are no snapshots")
	}
}
