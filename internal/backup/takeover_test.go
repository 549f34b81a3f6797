package backup_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	_ "time/tzdata"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// stopped is a server with both kinds of backup.
type stopped struct {
	*clitest.Process
	client         *clientv3.Client
	data, location string
	snapshots      string
}

// stoppedWithBoth has one key, which is in its continuous backup and in its scheduled snapshots.
func stoppedWithBoth(p *site, key string) stopped {
	dir := filepath.Join(p.dir, key)
	s := stopped{data: "--data-dir=" + dir + "/data", location: dir + "/log", snapshots: dir + "/snapshots"}
	s.Process, s.client = p.serve(s.data, "--continuous-backup="+s.location)
	p.put(s.client, s.location, key)
	kill(s.Process)
	s.Process, _ = p.serve(s.data, "--snapshot-dir="+s.snapshots, "--snapshot-schedule=@every 1s", "--snapshot-retention=1")
	s.Says(`"removed":1`)
	s.Signal(syscall.SIGTERM)
	s.Ends()
	return s
}

func TestOnlyOwnDataTakesOverBackup(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	p := newSite(t)
	a, b := stoppedWithBoth(p, "a"), stoppedWithBoth(p, "b")
	bump := []string{"--bump-revision=1000000000", "--mark-compacted"}
	for _, data := range []string{p.restored(b.location), p.restored(b.snapshots, bump...)} {
		server, _ := p.serve(data, "--continuous-backup="+a.location)
		server.AwaitLog("the backup has other data")
		kill(server)
	}
	p.expectBackup(a.location, "a")

	server, c := p.serve(a.data, "--continuous-backup="+a.location)
	p.put(c, a.location, "n") // newer than the snapshots
	kill(server)
	server, c = p.serve(p.restored(a.snapshots, bump...), "--continuous-backup="+a.location)
	server.AwaitLog("restored from a snapshot at revision 2, but timeline 1 of the continuous backup reaches revision 3")
	p.put(c, a.location, "c")
	kill(server)
	p.expectBackup(a.location, "ac")
}

func TestDrillLeavesBackupAlone(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	p := newSite(t)
	location, data := p.dir+"/log", "--data-dir="+p.dir+"/data"
	ship := "--continuous-backup=" + location
	production, c := p.serve(data, ship)
	p.put(c, location, "a")
	copied := p.restored(location)
	drill, _ := p.serve(copied, ship)
	drill.AwaitLog("counts as a restore drill")
	p.put(c, location, "b")

	kill(production)
	kill(drill)
	drill, c = p.serve(copied, ship)
	drill.AwaitLog("counts as a restore drill")
	p.expectBackup(location, "ab")

	markers, err := filepath.Glob(location + "/drill-*")
	testaid.Must(t, errors.Join(err, os.Remove(markers[0]))) // as the error advises
	p.put(c, location, "t")

	// This is also the state after a drill that began while production was down.
	production, c = p.serve(data, ship)
	_, err = c.Put(t.Context(), "c", "")
	testaid.Must(t, err)
	production.AwaitLog("NOT backed up")
	p.expectBackup(location, "at")
	kill(drill)
	p.put(c, location, "d")
	p.expectBackup(location, "abcd")
}

func TestUnreadableNameIsNotOtherData(t *testing.T) {
	t.Parallel()
	p, location := stoppedBackup(t)
	dir, peer := p.dir+"/node", "unix://"+p.dir+"/peer"
	node := []string{"--data-dir=" + dir, "--name=a", "--initial-cluster=a=" + peer}
	clitest.MustRun(t, append([]string{"snapshot", "restore", location}, node...)...)
	testaid.Must(t, os.Remove(dir+"/snapshot-id"))
	testaid.Must(t, os.Mkdir(dir+"/snapshot-id", 0o700)) // not even root can read that
	server := clitest.StartProcess(t, p.dir, p.env, append(node, "--listen-peer-urls="+peer, "--continuous-backup="+location, "--listen-client-urls=unix://"+p.dir+"/k.sock")...)
	server.Says("snapshot-id: is a directory")
}

func TestRestoredDataIsProtectedBeforeFullCopy(t *testing.T) {
	t.Parallel()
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
	_, c = p.serve("--data-dir="+p.dir+"/third", "--machine-name=third", "--continuous-backup="+location,
		"--restore-if-empty", "--restore-origin=any")
	p.expect(c, "ab")
}

func TestBackupHasWhatRepairLost(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	p, location := stoppedBackup(t)
	ship, short := "--continuous-backup="+location, "--data-dir="+p.dir+"/short"
	restore := "snapshot restore --dry-run --data-dir=" + p.dir + "/new " + location
	testaid.Must(t, os.CopyFS(p.dir+"/short", os.DirFS(p.dir+"/old")))
	server, c := p.serve("--data-dir="+p.dir+"/old", ship)
	p.put(c, location, "b")
	kill(server)

	clitest.MustRun(t, "repair", short, "--bump-revision=1000000000") // like a repair that has lost the last write
	server, c = p.serve(short, ship)
	const value = "a value that the disk will damage"
	_, err := c.Put(t.Context(), "c", value)
	testaid.Must(t, err)
	p.put(c, location, "d")
	server.Signal(syscall.SIGTERM)
	server.Ends()
	for _, command := range []string{restore, "snapshot status " + location} {
		p.says(command, "timeline 2 began with repaired data", "up to revision 3", "--timeline=1")
	}
	p.says(restore+" --timeline=1", "!repaired", "!a repair")

	// The loss of a value begins no timeline.
	file := p.dir + "/short/keelson.db"
	data, err := os.ReadFile(file)
	testaid.Must(t, err)
	testaid.Must(t, os.WriteFile(file, bytes.ReplaceAll(data, []byte(value), bytes.ToUpper([]byte(value))), 0o600))
	clitest.MustRun(t, "repair", short)
	server, c = p.serve(short, ship)
	p.put(c, location, "e")
	kill(server)
	p.says(restore, "a repair deleted damaged keys", "--timeline=2 --revision=1000000004")
	p.says(restore+" --timeline=2 --revision=1000000004", "!repaired", "!a repair")

	server, c = p.serve(p.restored(location), ship)
	p.put(c, location, "f")
	kill(server)
	p.says(restore, "!repaired")
	p.says("snapshot status "+location, "!repaired")
	p.says("log --raw * --timeline=3 --from="+location, "!compacted")
}
