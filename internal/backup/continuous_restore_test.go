package backup_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// stoppedBackup returns the directory of a continuous backup whose server has died.
func stoppedBackup(t *testing.T) (p *continuousPage, location string) {
	p = newContinuousPage(t)
	location = p.dir + "/log"
	server, c := p.serve("--data-dir="+p.dir+"/old", "--continuous-backup="+location)
	p.put(c, location, "a")
	kill(server)
	return p, location
}

func TestContinuousRestoreKeepsOwner(t *testing.T) {
	_, location := stoppedBackup(t)
	dir, uid := t.TempDir(), os.Geteuid()
	if uid == 0 {
		uid = 4321
	}
	testaid.Must(t, os.Chown(dir, uid, -1))
	clitest.MustRun(t, "snapshot", "restore", location, "--data-dir", dir)
	clitest.BelongTo(t, uid, dir)
}

func TestNewerSnapshotIsMentioned(t *testing.T) {
	p, location := stoppedBackup(t)
	for _, revision := range []string{"2", "3"} {
		name := "keelson-0123456789abcdef-" + revision + "-" + time.Now().Add(time.Hour).UTC().Format("20060102T150405Z") + ".db"
		testaid.Must(t, os.WriteFile(location+"/"+name, nil, 0o600))
		if _, errs, code := clitest.Run(t, nil, "snapshot", "restore", location, "--dry-run"); code != 0 || strings.Contains(errs, name) != (revision == "3") {
			t.Errorf("with %s: exit code %d, %s", name, code, errs)
		}
	}
	server := clitest.StartProcess(t, p.dir, p.env, "--data-dir=new", "--continuous-backup="+location, "--restore-if-empty", "--listen-client-urls=unix://"+p.dir+"/k.sock")
	server.Says("is newer than the restored state")
}

func TestUnreadableNameIsNotOtherData(t *testing.T) {
	p, location := stoppedBackup(t)
	dir, peer := p.dir+"/node", "unix://"+p.dir+"/peer"
	node := []string{"--data-dir=" + dir, "--name=a", "--initial-cluster=a=" + peer}
	clitest.MustRun(t, append([]string{"snapshot", "restore", location}, node...)...)
	testaid.Must(t, os.Remove(dir+"/snapshot-id"))
	testaid.Must(t, os.Mkdir(dir+"/snapshot-id", 0o700)) // not even root can read that
	server := clitest.StartProcess(t, p.dir, p.env, append(node, "--listen-peer-urls="+peer, "--continuous-backup="+location, "--listen-client-urls=unix://"+p.dir+"/k.sock")...)
	server.Says("snapshot-id: is a directory")
}
