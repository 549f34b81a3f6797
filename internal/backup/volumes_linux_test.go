package backup_test

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// unmount leaves what an unmount does, and returns the function that mounts the volume again.
func unmount(t *testing.T, dir string) (mount func()) {
	testaid.Must(t, os.Rename(dir, dir+".volume"))
	testaid.Must(t, os.MkdirAll(dir, 0o700))
	return func() { testaid.Must(t, errors.Join(os.RemoveAll(dir), os.Rename(dir+".volume", dir))) }
}

// logs runs a server until it has logged text.
func (p *site) logs(text string, args ...string) {
	server := clitest.StartProcess(p.T, p.dir, p.env, append(args, "--listen-client-urls=unix://"+testaid.ShortDir(p.T)+"/k.sock", "--continuous-backup-interval=20ms")...)
	server.Says(text)
	kill(server)
}

func TestStatusOfUnmountedBackupVolume(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	dir := testaid.ShortDir(t) + "/backup"
	flags := []string{"--continuous-backup=" + dir, "--continuous-backup-interval=10ms"}
	w := clitest.NewServer(t, flags...)
	clitest.Settles(t, clitest.ExitOK, w.Status, clitest.Warned)
	w.Stop(syscall.SIGTERM)
	mount := unmount(t, dir)
	for range 2 { // the alarm survives a restart
		w.Restart(t, flags...)
		clitest.Settles(t, clitest.ExitFailed, w.Status, "has vanished", "Mount the backup's volume", "delete backup-vanished")
	}
	w.Stop(syscall.SIGTERM)
	mount()
	w.Restart(t, flags...)
	clitest.Settles(t, clitest.ExitOK, w.Status, clitest.Warned)

	unmount(t, dir)
	clitest.Settles(t, clitest.ExitFailed, w.Status, "has vanished")
	testaid.Must(t, os.Remove(dir+"/backup-vanished"))
	clitest.Settles(t, clitest.ExitOK, w.Status, clitest.Warned)
}

// A link into another file system passes for a mount point, and needs no privileges.
func TestRestoreIfEmptyWaitsForDataVolume(t *testing.T) {
	t.Parallel()
	p := newSite(t)
	volume, err := os.MkdirTemp("/dev/shm", "keelson")
	testaid.Must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(volume) })
	location, dir := t.TempDir(), p.dir+"/mnt/data"
	testaid.Must(t, errors.Join(os.Symlink(volume, p.dir+"/mnt"), os.Symlink(testaid.ShortDir(t), dir))) // /dev/shm may be too small for the data
	flags := []string{"--data-dir=" + dir, "--continuous-backup=" + location, "--restore-if-empty"}
	server, c := p.serve(flags...)
	p.put(c, location, "a")
	kill(server)

	mount := unmount(t, p.dir+"/mnt")
	p.logs("which is not mounted: mount it, or, if it is lost, run keelson restore "+location+" --data-dir="+dir, flags...)
	mount()
	server, c = p.serve(flags...)
	p.put(c, location, "b")
	kill(server)

	unmount(t, p.dir+"/mnt")
	clitest.MustRun(t, "snapshot", "restore", location, "--data-dir="+dir)
	_, c = p.serve(flags...)
	p.expect(c, "ab")
}

func TestDataTakesBackupBackFromUnusedCopy(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	p := newSite(t)
	location, dir := t.TempDir(), p.dir+"/data"
	flags := []string{"--data-dir=" + dir, "--continuous-backup=" + location, "--restore-if-empty"}
	awaitCopy := func(n int) {
		testaid.Eventually(t, "the copy has taken the backup over", func() bool {
			out, _, code := clitest.Run(t, nil, "snapshot", "status", location, "-w", "json")
			return code == clitest.ExitOK && strings.Count(out, "restored data") == n && !strings.Contains(out, `"fullCopies":null`)
		})
	}
	p.logs("starting without data", flags...)
	server, c := p.serve(flags...)
	p.put(c, location, "a")
	kill(server)

	mount := unmount(t, dir)
	server, _ = p.serve(flags...)
	awaitCopy(1)
	kill(server)
	mount()
	server, c = p.serve(flags...)
	server.AwaitLog("the revision was raised")
	p.put(c, location, "b")
	kill(server)
	p.expectBackup(location, "ab")

	mount = unmount(t, dir)
	clitest.MustRun(t, "snapshot", "restore", location, flags[0])
	server, c = p.serve(flags[0])
	testaid.Must(t, clitest.ErrOf(c.Put(t.Context(), "c", ""))) // before the copy's timeline begins
	kill(server)
	server, _ = p.serve(flags...)
	awaitCopy(2)
	kill(server)
	mount()
	p.logs("A restored copy has replaced this server's data", flags...)
	clitest.MustRun(t, "snapshot", "restore", location, "--force", "--data-dir="+dir)
	_, c = p.serve(flags...)
	p.expect(c, "abc")
}

// A short unmount leaves a second backup below the mount point, which grows stale there.
func TestBackupBelowMountPointIsNotRestoredSilently(t *testing.T) {
	t.Parallel()
	p := newSite(t)
	location, dir := p.dir+"/backup", p.dir+"/data"
	testaid.Must(t, os.Mkdir(location, 0o700))
	flags := []string{"--data-dir=" + dir, "--continuous-backup=" + location, "--restore-if-empty"}
	server, c := p.serve(flags...)
	p.put(c, location, "a")
	kill(server)
	unmount(t, location)
	server, c = p.serve(flags...)
	p.put(c, location, "b")
	kill(server)
	testaid.Must(t, os.RemoveAll(dir))

	const warning = "replaces a backup that vanished, and may be older than that one"
	for _, args := range [][]string{{"status", location}, {"restore", location, "--dry-run", flags[0]}} {
		if _, errs, code := clitest.Run(t, nil, append([]string{"snapshot"}, args...)...); code != clitest.ExitOK || !strings.Contains(errs, warning) {
			t.Fatalf("%s: exit code %d, %q", args[0], code, errs)
		}
	}
	p.logs(`"error":"--restore-if-empty: `+location+" "+warning, flags...)
	testaid.Must(t, os.Remove(location+"/backup-vanished"))
	_, c = p.serve(flags...)
	p.expect(c, "ab")
}
