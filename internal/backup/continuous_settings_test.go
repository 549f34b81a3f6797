package backup_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age/armor"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestForcedRestoreExceedsReplacedRevision(t *testing.T) {
	p, location := stoppedBackup(t)
	const high = 1_000_000_000_000_000
	restore := []string{"snapshot", "restore", location, "--force", "--data-dir=" + p.dir + "/new"}
	clitest.MustRun(t, append(restore, fmt.Sprint("--bump-revision=", high), "--mark-compacted")...)
	if out, errs, code := clitest.Run(t, nil, restore...); code != 0 || !strings.Contains(out, fmt.Sprint(": revision ", high+2+1_000_000_000, ",")) {
		t.Errorf("exit code %d: %s%s", code, out, errs)
	}
}

func TestRestoredDataIsProtectedBeforeFullCopy(t *testing.T) {
	p, location := stoppedBackup(t)
	clitest.MustRun(t, "snapshot", "restore", location, "--data-dir="+p.dir+"/second")
	server, c := p.serve("--data-dir="+p.dir+"/second", "--continuous-backup="+location)
	p.put(c, location, "b")
	kill(server)
	copies, err := filepath.Glob(location + "/t00000002-full-*")
	for _, file := range copies {
		err = errors.Join(err, os.Remove(file))
	}
	testaid.Must(t, errors.Join(err, os.WriteFile(location+"/pending-00000002", nil, 0o600)))
	clitest.MustRun(t, "snapshot", "status", location)
	_, c = p.serve("--data-dir="+p.dir+"/third", "--continuous-backup="+location, "--restore-if-empty")
	p.expect(c, "ab")
}

func TestRestoreUsesEndpointOfConfigFile(t *testing.T) {
	p, location := newContinuousPage(t), "s3://backups/a"
	server, c := p.serve("--data-dir="+p.dir+"/old", "--continuous-backup="+location)
	p.put(c, location, "a")
	kill(server)
	testaid.Must(t, os.WriteFile(p.dir+"/c.yaml", []byte("snapshot-s3-endpoint: "+os.Getenv("AWS_ENDPOINT_URL_S3")), 0o600))
	newContinuousPage(t) // the variable now names an empty server
	clitest.MustRun(t, "snapshot", "restore", location, "--config-file="+p.dir+"/c.yaml", "--data-dir="+p.dir+"/new")
}

func TestEncryptedSnapshotNameAndArmor(t *testing.T) {
	p := newContinuousPage(t)
	server, _ := p.serve("--data-dir=d", "--snapshot-schedule=@every 1s", "--snapshot-retention=1000", "--snapshot-dir="+p.dir+"/s",
		"--backup-encrypt-to="+p.dir+"/backup.pub")
	var files []string
	testaid.Eventually(t, "there is a snapshot", func() bool {
		files, _ = filepath.Glob(p.dir + "/s/keelson-*.db.age")
		return len(files) > 0
	})
	server.Says(filepath.Base(files[0]))
	sealed, err := os.ReadFile(files[0])
	testaid.Must(t, err)
	var text bytes.Buffer
	w := armor.NewWriter(&text)
	_, err = w.Write(sealed)
	testaid.Must(t, errors.Join(err, w.Close(), os.WriteFile(p.dir+"/armored", text.Bytes(), 0o600)))
	clitest.MustRun(t, "snapshot", "restore", p.dir+"/armored", "--data-dir="+p.dir+"/new", "--backup-identity-file="+p.dir+"/backup.key")
}
