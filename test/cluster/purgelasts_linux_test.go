package cluster

import (
	"encoding/json"
	"os/exec"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// awaitPurged waits until each server has erased the first version of /secret.
func (s *site) awaitPurged() {
	s.t.Helper()
	for _, x := range s.servers {
		harness.Eventually(s.t, x.name+" has the purge", func() bool {
			out, _ := exec.Command(harness.KeelsonBinary(s.t), "status", "-o=json", "--endpoints", x.endpoint).Output() // it may find problems
			var r struct {
				Nodes []struct{ Purge struct{ Done int64 } }
			}
			_ = json.Unmarshal(out, &r) // then there are no nodes
			count := 0
			for _, n := range r.Nodes {
				if n.Purge.Done > 0 {
					count++
				}
			}
			return count >= len(s.servers)
		})
		says(s.t, 1, "get /secret --revision=2 --from="+x.endpoint, "~leaked")
	}
}

// TestPurgeOutlivesItsKey: all keys are deleted while a server is away, and clients see no key return.
func TestPurgeOutlivesItsKey(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, kind := range []string{threeNodes, "PostgreSQL", "MariaDB"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, kind)
			s.start(s.servers...)
			x, away := s.servers[0], s.servers[1]
			putValue(t, away.client, "/secret", "leaked")
			putValue(t, away.client, "/secret", "rotated")
			s.stop(away)
			s.revision(x)
			s.purge("/secret", "--yes", "--endpoints", x.endpoint)
			s.awaitStatus(x, "may still have purged", kind == threeNodes)
			deleted, err := x.client.Delete(t.Context(), "", clientv3.WithFromKey())
			testaid.Must(t, err)
			_, err = x.client.Compact(t.Context(), deleted.Header.Revision, clientv3.WithCompactPhysical())
			testaid.Must(t, err)
			s.stop(x)
			s.stop(s.servers[2:]...)
			s.start(s.servers...)
			s.awaitPurged()
			s.replace(away)
			s.awaitPurged()
			if got := s.revision(x); got != deleted.Header.Revision {
				t.Errorf("the revision has gone from %d to %d", deleted.Header.Revision, got)
			}
			s.stop(away, x)
			s.start(x)
			s.awaitStatus(x, "purged values", false)
		})
	}
}

// TestPurgeSurvivesRollback: the released binary records a purge. After an upgrade, all data goes back while no
// server runs. The released binary then opens what the checkout has left, and a second upgrade finds it unchanged.
func TestPurgeSurvivesRollback(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, kind := range []string{"SQLite", threeNodes, "PostgreSQL", "MariaDB"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			s, released, checkout := newSite(t, kind), harness.PreviousBinary(t), harness.KeelsonBinary(t)
			for _, x := range s.servers {
				x.program, x.flags = released, append(x.flags, "--snapshot-schedule=@yearly", "--snapshot-dir="+t.TempDir())
			}
			restart := func(program, script string) {
				s.stop(s.servers...)
				if s.database != nil && script != "" {
					testaid.Must(t, s.database.Kill())
					s.run("sh", "-ec", script, s.databaseDir+"/data")
					testaid.Must(t, s.database.Start())
				}
				for _, x := range s.servers {
					x.program = program
					if s.database == nil {
						s.run("sh", "-ec", script, x.data)
					}
				}
				s.start(s.servers...)
			}
			s.start(s.servers...)
			x := s.servers[0]
			putValue(t, x.client, "/secret", "leaked")
			putValue(t, x.client, "/secret", "returns")
			restart(released, `cp -a "$0" "$0.image"`)
			putValue(t, x.client, "/secret", "rotated")
			s.run(released, "purge", "/secret", "--yes", "--endpoints", x.endpoint)
			restart(checkout, "")
			s.awaitPurged()
			s.awaitStatus(x, "current again", false)

			restart(checkout, `rm -r "$0"; mv "$0.image" "$0"`)
			s.awaitPurged()
			s.awaitStatus(x, "current again in /secret", true)
			restart(released, "")
			s.awaitPurged()
			restart(checkout, "")
			s.awaitStatus(x, "current again in /secret", true)
			putValue(t, x.client, "/secret", "rotated")
			s.purge("/secret", "--yes", "--endpoints", x.endpoint)
			s.awaitStatus(x, "current again", false)
		})
	}
}
