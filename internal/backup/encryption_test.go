package backup_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	_ "time/tzdata"

	"filippo.io/age"
	"filippo.io/age/armor"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestIdentityThatDoesNotFit(t *testing.T) {
	t.Parallel()
	p := newSite(t)
	other, err := age.GenerateX25519Identity()
	testaid.Must(t, err)
	server := clitest.StartProcess(t, p.dir, p.env, "--data-dir=data", "--continuous-backup=log", "--listen-client-urls=unix://"+p.dir+"/k.sock",
		"--backup-encrypt-to="+other.Recipient().String(), "--backup-identity-file=backup.key")
	server.Says("has no private key for --backup-encrypt-to")
}

func TestEncryptedSnapshotNameAndArmor(t *testing.T) {
	t.Parallel()
	p := newSite(t)
	server, _ := p.serve("--data-dir=d", "--snapshot-schedule=@every 1s", "--snapshot-retention=1000", "--snapshot-dir="+p.dir+"/s",
		"--backup-encrypt-to="+p.dir+"/backup.pub")
	var files []string
	testaid.Eventually(t, "there is a snapshot", func() bool {
		files, _ = filepath.Glob(p.dir + "/s/keelson-*.db.age")
		return len(files) > 0
	})
	server.AwaitLog(filepath.Base(files[0]))
	sealed, err := os.ReadFile(files[0])
	testaid.Must(t, err)
	var text bytes.Buffer
	w := armor.NewWriter(&text)
	_, err = w.Write(sealed)
	testaid.Must(t, errors.Join(err, w.Close(), os.WriteFile(p.dir+"/armored", text.Bytes(), 0o600)))
	clitest.MustRun(t, "snapshot", "restore", p.dir+"/armored", "--data-dir="+p.dir+"/new", "--backup-identity-file="+p.dir+"/backup.key")
}
