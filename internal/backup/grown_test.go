package backup_test

import (
	"errors"
	"os"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestGrowWhileOffline founds a cluster on a server's data, and compacts the last shipped batch before the
// backup is reachable again. The backup then knows neither the cluster's name nor its log.
func TestGrowWhileOffline(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	for name, c := range map[string]struct {
		machine string
		stale   bool
		problem string
	}{
		"in place":           {machine: "first"},
		"after a rollback":   {machine: "first", stale: true, problem: "rolled back"},
		"on another machine": {machine: "clone", problem: "Nothing is backed up"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newSite(t)
			volume, data := p.dir+"/volume", p.dir+"/data"
			location := volume + "/log"
			testaid.Must(t, os.Mkdir(volume, 0o700))
			ship := func(key string) {
				server, client := p.serve("--data-dir="+data, "--continuous-backup="+location, "--machine-name=first")
				p.put(client, location, key)
				server.Signal(syscall.SIGTERM)
				server.Ends()
			}
			ship("a")
			if c.stale {
				testaid.Must(t, os.CopyFS(data+".old", os.DirFS(data)))
				ship("lost")
				testaid.Must(t, errors.Join(os.RemoveAll(data), os.Rename(data+".old", data)))
				awaitNextSecond()
			}

			testaid.Must(t, errors.Join(os.Rename(volume, volume+".away"), os.WriteFile(volume, nil, 0o600)))
			_, client := p.serve("--data-dir="+data, "--continuous-backup="+location, "--machine-name="+c.machine,
				"--name=n", "--initial-cluster=n=unix://"+p.dir+"/peer")
			for range 4 {
				put, err := client.Put(t.Context(), "b", "")
				testaid.Must(t, err)
				testaid.Must(t, clitest.ErrOf(client.Compact(t.Context(), put.Header.Revision, clientv3.WithCompactPhysical())))
			}
			testaid.Must(t, errors.Join(os.Remove(volume), os.Rename(volume+".away", volume)))

			status := "status --endpoints=" + client.Endpoints()[0]
			if c.problem != "" {
				clitest.Settles(t, clitest.ExitFailed, status, c.problem)
				return
			}
			p.put(client, location, "c")
			clitest.Settles(t, clitest.ExitOK, status)
			p.expectBackup(location, "abc")
		})
	}
}
