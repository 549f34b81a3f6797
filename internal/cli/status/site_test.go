package status_test

import (
	"encoding/json"
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// siteOf waits until the status has the site's ID, and returns it.
func siteOf(t *testing.T, status string) string {
	t.Helper()
	var r struct {
		ID string `json:"site_id"`
	}
	testaid.Must(t, json.Unmarshal([]byte(clitest.Settles(t, clitest.ExitOK, status+" -o json", `"site_id"`)), &r))
	return r.ID
}

func write(t *testing.T, endpoint string) {
	testaid.Must(t, clitest.ErrOf(clitest.Connect(t, endpoint).Put(t.Context(), "k", "v")))
}

func TestSiteOfSingleServers(t *testing.T) {
	t.Parallel()
	a, b := clitest.NewServer(t), clitest.NewServer(t)
	id := siteOf(t, a.Status)
	if id == siteOf(t, b.Status) {
		t.Errorf("both servers are the site %s", id)
	}
	host, err := os.Hostname()
	testaid.Must(t, err)
	write(t, a.Endpoint)
	a.Restart(t)
	clitest.Settles(t, clitest.ExitOK, a.Status, "Site: "+id, `the server "default" on `+host)
	clitest.Settles(t, clitest.ExitOK, a.Status+" -o json", `"name": "default"`, `"hostname": "`+host+`"`)

	clitest.AddUsers(t, clitest.Connect(t, a.Endpoint))
	clitest.Settles(t, clitest.ExitOK, a.Status+" -o json --user=app:secret", `"name": "default"`, "~site_id", "~hostname")
}

// TestSiteOfClone: the ID is that of the backups, so a copy of the disk gets another.
func TestSiteOfClone(t *testing.T) {
	t.Parallel()
	dir, backups := testaid.ShortDir(t), t.TempDir()
	start := func(name string) (p *clitest.Process, endpoint string) {
		endpoint = "unix://" + dir + "/" + name + ".sock"
		p = clitest.StartProcess(t, dir, nil, "--data-dir="+name, "--machine-name="+name, "--listen-client-urls="+endpoint,
			"--snapshot-schedule=@daily", "--snapshot-dir="+backups+"/"+name)
		p.Says(clitest.Ready)
		return p, endpoint
	}
	original, endpoint := start("original")
	write(t, endpoint)
	clitest.Settles(t, clitest.ExitOK, "status -o json --endpoints="+endpoint, `"backup_id"`)
	id := siteOf(t, "status --endpoints="+endpoint)
	clitest.Settles(t, clitest.ExitOK, "status -o json --endpoints="+endpoint, `"backup_id": "`+id)
	original.Signal(syscall.SIGTERM)
	original.Ends()

	testaid.Must(t, os.CopyFS(dir+"/clone", os.DirFS(dir+"/original")))
	_, endpoint = start("clone")
	clitest.Settles(t, clitest.ExitOK, "status --endpoints="+endpoint, "Site:", "~"+id)
}

func TestSiteOfClusters(t *testing.T) {
	t.Parallel()
	c := clitest.NewCluster(t, "a", "b")
	found := func(run int) string { // with the same settings, and so with the same cluster ID
		for _, name := range []string{"a", "b"} {
			c.Start(name, fmt.Sprint("--data-dir=", name, run))
			defer c.Kill(name)
		}
		a, b := siteOf(t, "status"+c.At("a")), siteOf(t, "status"+c.At("b"))
		if a != b {
			t.Errorf("the nodes are the sites %s and %s", a, b)
		}
		return a
	}
	if first, second, again := found(1), found(2), found(1); first == second || first != again {
		t.Errorf("a cluster is %s, another %s, and the first after a restart %s", first, second, again)
	}
}

func TestSiteOfDatabases(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	site := func(url string) string { return siteOf(t, clitest.NewServer(t, "--datastore="+url).Status) }
	url := pgtest.ForTest(t).URL("postgres")
	if a, b, other := site(url), site(url), site(pgtest.ForTest(t).URL("postgres")); a != b || a == other {
		t.Errorf("two instances are the sites %s and %s, and another database is %s", a, b, other)
	}
}
