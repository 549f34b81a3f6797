package cmd

import (
	"os"
	"strings"
	"testing"
	"time"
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
	must(t, os.Chown(dir, uid, -1))
	mustRun(t, "snapshot", "restore", location, "--data-dir", dir)
	belongTo(t, uid, dir)
}

func TestNewerSnapshotIsMentioned(t *testing.T) {
	p, location := stoppedBackup(t)
	for _, revision := range []string{"2", "3"} {
		name := "keelson-0123456789abcdef-" + revision + "-" + time.Now().Add(time.Hour).UTC().Format("20060102T150405Z") + ".db"
		must(t, os.WriteFile(location+"/"+name, nil, 0o600))
		if _, errs, code := keelson(t, nil, "snapshot", "restore", location, "--dry-run"); code != 0 || strings.Contains(errs, name) != (revision == "3") {
			t.Errorf("with %s: exit code %d, %s", name, code, errs)
		}
	}
	server := startProcess(t, p.dir, p.env, "--data-dir=new", "--continuous-backup="+location, "--restore-if-empty", "--listen-client-urls=unix://"+p.dir+"/k.sock")
	server.says("is newer than the restored state")
}

func TestUnreadableNameIsNotOtherData(t *testing.T) {
	p, location := stoppedBackup(t)
	dir, peer := p.dir+"/node", "unix://"+p.dir+"/peer"
	node := []string{"--data-dir=" + dir, "--name=a", "--initial-cluster=a=" + peer}
	mustRun(t, append([]string{"snapshot", "restore", location}, node...)...)
	must(t, os.Remove(dir+"/snapshot-id"))
	must(t, os.Mkdir(dir+"/snapshot-id", 0o700)) // not even root can read that
	server := startProcess(t, p.dir, p.env, append(node, "--listen-peer-urls="+peer, "--continuous-backup="+location, "--listen-client-urls=unix://"+p.dir+"/k.sock")...)
	server.says("snapshot-id: is a directory")
}
