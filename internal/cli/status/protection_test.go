package status_test

import (
	"path/filepath"
	"syscall"
	"testing"

	"filippo.io/age"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/pkg/drivers/mysql/mytest"
	"github.com/keelson-io/keelson/pkg/drivers/postgres/pgtest"
)

func TestNodeRemembersProtection(t *testing.T) {
	t.Parallel()
	c, backup := newPair(t, "unix"), "--continuous-backup="+t.TempDir()
	c.start("a", backup, "--history-retention=1h")
	c.start("b")
	c.nodes["b"].Says("this server has no --history-retention")
	c.kill("a")
	c.kill("b")
	c.start("b")
	clitest.Settles(t, clitest.ExitFailed, "status"+c.at("b"), "b has no --continuous-backup", "--continuous-backup=none", "--history-retention=0")
	c.kill("b")
	c.start("a")
	c.start("b", "--continuous-backup=none", "--history-retention=0")
	clitest.Settles(t, clitest.ExitOK, "status"+c.at("b"), clitest.Warned)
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

	w.Restart(t, "--continuous-backup="+dir)
	page := clitest.Visit(t, w.Endpoint)
	page.Shows("to any moment of the last", true)
	page.Shows("scheduled", false)
	clitest.AddUsers(t, c)
	clitest.Settles(t, clitest.ExitOK, w.Status+" -o json --user=app:secret", "continuous_backup", "~"+dir)
}
