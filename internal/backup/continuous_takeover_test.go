package backup_test

import (
	"path/filepath"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

// site is a server with both kinds of backup.
type site struct {
	*clitest.Process
	client         *clientv3.Client
	data, location string
	snapshots      string
}

// stoppedSite has one key, which is in its continuous backup and in its scheduled snapshots.
func stoppedSite(p *continuousPage, key string) site {
	dir := filepath.Join(p.dir, key)
	s := site{data: "--data-dir=" + dir + "/data", location: dir + "/log", snapshots: dir + "/snapshots"}
	s.Process, s.client = p.serve(s.data, "--continuous-backup="+s.location)
	p.put(s.client, s.location, key)
	kill(s.Process)
	s.Process, _ = p.serve(s.data, "--snapshot-dir="+s.snapshots, "--snapshot-schedule=@every 1s", "--snapshot-retention=1")
	s.Says(`"removed":1`)
	s.Signal(syscall.SIGTERM)
	s.Ends()
	return s
}

// restored returns the flag for a new data directory with the data of from.
func (p *continuousPage) restored(from string, flags ...string) string {
	data := "--data-dir=" + clitest.ShortDir(p.T)
	clitest.MustRun(p.T, append([]string{"snapshot", "restore", from, data}, flags...)...)
	return data
}

func (p *continuousPage) expectBackup(location, want string, flags ...string) {
	p.Helper()
	server, c := p.serve(p.restored(location, flags...))
	p.expect(c, want)
	kill(server)
}

func TestOnlyOwnDataTakesOverBackup(t *testing.T) {
	p := newContinuousPage(t)
	a, b := stoppedSite(p, "a"), stoppedSite(p, "b")
	bump := []string{"--bump-revision=1000000000", "--mark-compacted"}
	for _, data := range []string{p.restored(b.location), p.restored(b.snapshots, bump...)} {
		server, _ := p.serve(data, "--continuous-backup="+a.location)
		server.Says("the backup has other data")
		kill(server)
	}
	p.expectBackup(a.location, "a")

	server, c := p.serve(a.data, "--continuous-backup="+a.location)
	p.put(c, a.location, "n") // newer than the snapshots
	kill(server)
	server, c = p.serve(p.restored(a.snapshots, bump...), "--continuous-backup="+a.location)
	server.Says("restored from a snapshot at revision 2, but timeline 1 of the continuous backup reaches revision 3")
	p.put(c, a.location, "c")
	kill(server)
	p.expectBackup(a.location, "ac")
}

// This follows the manual's section on taking over a backup.
func TestTakeoverByTestRestore(t *testing.T) {
	p := newContinuousPage(t)
	location, data := p.dir+"/log", "--data-dir="+p.dir+"/data"
	production, c := p.serve(data, "--continuous-backup="+location)
	p.put(c, location, "a")
	p.expectBackup(location, "a") // without the flag, a test restore is harmless
	p.put(c, location, "b")

	production.Signal(syscall.SIGSTOP) // it keeps the backup if it renews its claim before the other has checked its own
	test, testClient := p.serve(p.restored(location), "--continuous-backup="+location)
	p.put(testClient, location, "t")
	production.Signal(syscall.SIGCONT)
	_, err := c.Put(t.Context(), "c", "")
	testaid.Must(t, err)
	production.Says("has taken over the backup")

	kill(test)
	kill(production)
	production, c = p.serve(data, "--continuous-backup="+p.dir+"/new")
	p.put(c, p.dir+"/new", "d")
	kill(production)
	p.expectBackup(p.dir+"/new", "abcd")
	p.expectBackup(location, "abt")
	p.expectBackup(location, "ab", "--timeline=1", "--revision=3")
}

// The manual advises the time in milliseconds as the bump of a second restore. That fails if the
// first restore has added its own jump to such a bump.
func TestLargeBumpIncludesTheJump(t *testing.T) {
	p := newContinuousPage(t)
	location := p.dir + "/log"
	server, c := p.serve("--data-dir="+p.dir+"/data", "--continuous-backup="+location)
	p.put(c, location, "a") // revision 2
	kill(server)
	server, c = p.serve(p.restored(location, "--bump-revision=1800000000000", "--mark-compacted"))
	defer kill(server)
	resp, err := c.Get(t.Context(), "a")
	testaid.Must(t, err)
	if got, want := resp.Header.Revision, int64(1_800_000_000_002); got != want {
		t.Errorf("the revision is %d, want %d", got, want)
	}
}
