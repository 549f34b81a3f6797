package status_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"filippo.io/age"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

func TestNodeRemembersProtection(t *testing.T) {
	t.Parallel()
	c, backup := newCluster(t, "a", "b"), "--continuous-backup="+t.TempDir()
	c.Start("a", backup, "--history-retention=1h")
	c.Start("b")
	c.Nodes["b"].Says("this server has no --history-retention")
	c.Kill("a")
	c.Kill("b")
	c.Start("b")
	clitest.Settles(t, clitest.ExitFailed, "status"+c.At("b"), "b has no --continuous-backup", "--continuous-backup=none", "--history-retention=0")
	c.Kill("b")
	c.Start("a")
	c.Start("b", "--continuous-backup=none", "--history-retention=0")
	clitest.Settles(t, clitest.ExitOK, "status"+c.At("b"), clitest.Warned)
}

func TestDatabaseRemembersProtection(t *testing.T) {
	t.Parallel()
	for kind, open := range map[string]func(*testing.T) string{
		"postgres": func(t *testing.T) string { return pgtest.ForTest(t).URL("postgres") },
		"mysql":    func(t *testing.T) string { return mytest.ForTest(t).URL("keelson") },
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			key, err := age.GenerateX25519Identity()
			testaid.Must(t, err)
			store, often, dir := "--datastore="+open(t), "--snapshot-schedule=@every 1s", t.TempDir()
			a := clitest.NewServer(t, store, often, "--snapshot-dir="+t.TempDir(), "--snapshot-retention=30d", "--backup-encrypt-to="+key.Recipient().String())
			testaid.Must(t, clitest.ErrOf(clitest.Connect(t, a.Endpoint).Put(t.Context(), "k", "v")))
			a.Says("backup done")
			a.Stop(syscall.SIGTERM)

			b := clitest.NewServer(t, store)
			clitest.Settles(t, clitest.ExitFailed, b.Status, "has no --snapshot-schedule", "!encrypt")
			b.Restart(t, store, often, "--snapshot-dir="+dir)
			b.Says("or to none to back up unencrypted")
			clitest.Settles(t, clitest.ExitFailed, b.Status, "--backup-encrypt-to=none", "--snapshot-retention=7")
			if plain, _ := filepath.Glob(dir + "/*.db"); plain != nil {
				t.Errorf("unencrypted backups: %q", plain)
			}
			b.Restart(t, store, often, "--snapshot-dir="+dir, "--backup-encrypt-to=none")
			b.Says("old backups are not removed")
			b.Restart(t, store, often, "--snapshot-dir="+dir, "--snapshot-retention=7")
			clitest.Settles(t, clitest.ExitOK, b.Status, clitest.AllWell)
		})
	}
}

// awaitSnapshots returns once dir has exactly count snapshots. It keeps writing, since unchanged data may get none.
func awaitSnapshots(t *testing.T, dir string, count int, endpoint string) {
	t.Helper()
	client := clitest.Connect(t, endpoint)
	testaid.Eventually(t, fmt.Sprint("there are ", count, " snapshots"), func() bool {
		_, _ = client.Put(t.Context(), "k", "v") // the next attempt repeats it
		found, _ := filepath.Glob(dir + "/keelson-*.db")
		return len(found) == count
	})
}

func TestRetentionOfRemovedNodeEnds(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	c, dir := newCluster(t, "a", "b"), t.TempDir()
	often, shared := "--snapshot-schedule=@every 1s", "--snapshot-dir="+dir
	c.Start("a", often, shared, "--snapshot-retention=1")
	c.Start("b", often, shared, "--snapshot-retention=4")
	clitest.Settles(t, clitest.ExitFailed, "status"+c.At("a"), "a keeps 1 snapshot, but b keeps 4 snapshots", "the same --snapshot-retention")
	endpoint := c.Endpoint("a")
	awaitSnapshots(t, dir, 4, endpoint)
	clitest.Settles(t, clitest.ExitOK, "member remove b"+c.At("a"))
	awaitSnapshots(t, dir, 1, endpoint)
	clitest.Settles(t, clitest.ExitOK, "status"+c.At("a"))
}

func TestDatabaseRemembersRetention(t *testing.T) {
	t.Parallel()
	store, dir := "--datastore="+pgtest.ForTest(t).URL("postgres"), t.TempDir()
	keeping := func(count string) []string {
		return []string{store, "--snapshot-schedule=@every 1s", "--snapshot-dir=" + dir, "--snapshot-retention=" + count}
	}
	a, b := clitest.NewServer(t, keeping("4")...), clitest.NewServer(t, keeping("1")...)
	clitest.Settles(t, clitest.ExitFailed, b.Status, "keeps 1 snapshot, but", "keeps 4 snapshots")
	clitest.Settles(t, clitest.ExitFailed, b.Status+" --acknowledge", "keeps 4 snapshots") // a runs
	a.Stop(syscall.SIGTERM)
	b.Restart(t, keeping("2")...)
	awaitSnapshots(t, dir, 4, b.Endpoint)
	clitest.Settles(t, clitest.ExitOK, b.Status, "is stopped, but its --snapshot-retention still applies", "keelson status --acknowledge")
	clitest.Settles(t, clitest.ExitOK, b.Status+" --acknowledge", "~still applies")
	awaitSnapshots(t, dir, 2, b.Endpoint)
	b.Restart(t, keeping("1")...)
	awaitSnapshots(t, dir, 1, b.Endpoint)
}

// TestLocationAwayAtStart has a link to itself in place of one location, as when a share fails.
func TestLocationAwayAtStart(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	key, err := age.GenerateX25519Identity()
	testaid.Must(t, err)
	encrypt := "--backup-encrypt-to=" + key.Recipient().String()
	for _, c := range []struct{ healthy, away, file string }{
		{"--continuous-backup=", "--snapshot-dir=", "/t*-full-*"},
		{"--snapshot-dir=", "--continuous-backup=", "/keelson-*.db*"},
	} {
		t.Run(c.healthy, func(t *testing.T) {
			t.Parallel()
			w, loop := clitest.NewServer(t), filepath.Join(t.TempDir(), "loop")
			testaid.Must(t, os.Symlink(loop, loop))
			restart := func(more ...string) (hasBackup func() bool) {
				dir := t.TempDir()
				w.Restart(t, append(more, "--snapshot-schedule=@every 1s", c.healthy+dir, c.away+loop)...)
				testaid.Must(t, clitest.ErrOf(clitest.Connect(t, w.Endpoint).Put(t.Context(), "k", "v")))
				return func() bool {
					found, _ := filepath.Glob(dir + c.file)
					return found != nil
				}
			}
			testaid.Eventually(t, "there is a plain backup", restart())
			testaid.Eventually(t, "there is an encrypted backup", restart(encrypt))
			hasBackup := restart() // the key is forgotten
			w.Says("unencrypted uploads wait until " + strings.TrimSuffix(c.away, "="))
			if hasBackup() {
				t.Error("there is a plain backup")
			}
			w.Stop(syscall.SIGTERM)
		})
	}
}

func TestStatusShowsReach(t *testing.T) {
	t.Parallel()
	w, dir := clitest.NewServer(t), t.TempDir()
	clitest.Settles(t, clitest.ExitOK, w.Status, "--history-retention is off", "Restore: no backup is configured", "Dead disk: loses everything")
	c := clitest.Connect(t, w.Endpoint)
	testaid.Must(t, clitest.ErrOf(c.Put(t.Context(), "k", "v")))
	w.Restart(t, "--history-retention=24h", "--continuous-backup="+dir, "--snapshot-schedule=@every 1s")
	testaid.Must(t, clitest.ErrOf(c.Compact(t.Context(), 2)))
	clitest.Settles(t, clitest.ExitOK, w.Status, "Undelete: back at least", "kept for 24 h", "to any moment of the last", "from "+dir,
		"to a snapshot up to", "loses everything, because the backups share a disk")

	w.Restart(t, "--continuous-backup="+dir, "--snapshot-schedule=none", "--history-retention=0")
	page := clitest.Visit(t, w.Endpoint)
	page.Shows("to any moment of the last", true)
	page.Shows("scheduled", false)
	clitest.AddUsers(t, c)
	clitest.Settles(t, clitest.ExitOK, w.Status+" -o json --user=app:secret", "continuous_backup", "~"+dir)
}
