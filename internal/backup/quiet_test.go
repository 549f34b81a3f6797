package backup_test

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestRestoreWithoutBump follows etcd's runbook three times, each time into a new directory, and then on another machine.
// An import takes over no backup.
func TestRestoreWithoutBump(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	p := newSite(t)
	s, saved := stoppedWithBoth(p, "a"), p.dir+"/saved.db"
	clitest.MustRun(t, "snapshot", "save", saved, s.data)
	for _, c := range []struct{ from, writes string }{{saved, "bcd"}, {s.snapshots, "ef"}, {saved, "g"}} {
		server, client := p.serve(p.restored(c.from), "--continuous-backup="+s.location)
		for _, key := range c.writes {
			p.put(client, s.location, string(key))
		}
		clitest.Settles(t, clitest.ExitOK, "status --endpoints="+client.Endpoints()[0])
		kill(server)
		p.expectBackup(s.location, "a"+c.writes)
		p.says("snapshot status "+s.location, "!older data")
	}

	clitest.MustRun(t, "import", "--from="+saved, "--to="+p.dir+"/imported")
	server, c := p.serve("--data-dir="+p.dir+"/imported", "--continuous-backup="+s.location)
	clitest.Settles(t, clitest.ExitFailed, "status --endpoints="+c.Endpoints()[0], "Nothing is backed up", "!started empty")
	kill(server)

	data := p.restored(saved)
	server, c = p.serve(data, "--continuous-backup="+s.location, "--machine-name=other")
	clitest.Settles(t, clitest.ExitFailed, "status --endpoints="+c.Endpoints()[0], "was restored", "an empty location", "!started empty")
	kill(server)
	_, c = p.serve(data, "--continuous-backup="+p.dir+"/new", "--machine-name=other")
	p.put(c, p.dir+"/new", "h")
	p.expectBackup(p.dir+"/new", "ah")
	p.expectBackup(s.location, "ag")
}

func TestAdviceCountsNewKeys(t *testing.T) {
	t.Parallel()
	p, location := stoppedBackup(t)
	_, c := p.serve("--data-dir="+p.dir+"/new", "--continuous-backup="+location)
	for _, key := range []string{"x", "y"} {
		testaid.Must(t, clitest.ErrOf(c.Put(t.Context(), key, "")))
	}
	clitest.Settles(t, clitest.ExitFailed, "status --endpoints="+c.Endpoints()[0], "discards the 2 keys", "To keep the new data")
}
