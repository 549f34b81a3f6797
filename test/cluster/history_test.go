package cluster

import (
	"crypto/rand"
	"encoding/hex"
	"os/exec"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/test/harness"
	"github.com/keelson-io/keelson/test/internal/faults"
)

// TestReleasedHistory: the checkout packs a history that the previous release wrote, and the clients of
// both read the servers of both. On a database, the two servers also run side by side without causing a gap.
func TestReleasedHistory(t *testing.T) {
	t.Parallel()
	for name, datastore := range datastores {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			current, previous, url := harness.KeelsonBinary(t), harness.PreviousBinary(t), datastore(t)
			s := harness.StartProgram(t, harness.Keelson, previous, "--datastore", url, "--history-retention=1h")
			var values []string
			writeAndRead := func(to *harness.Server) {
				t.Helper()
				c := faults.NewClient(t, to.Endpoint)
				for i := range 30 {
					value := make([]byte, 4<<10)
					_, _ = rand.Read(value) // never fails
					values = append(values, hex.EncodeToString(value))
					put, err := c.Txn(t.Context()).Then(clientv3.OpPut("/key", values[len(values)-1]), clientv3.OpPut("/registry/leases/a/b", "")).Commit()
					if err == nil && i%10 == 9 {
						_, err = c.Compact(t.Context(), put.Header.Revision, clientv3.WithCompactPhysical())
					}
					testaid.Must(t, err)
				}
				for _, client := range []string{previous, current} {
					log, logErr := exec.Command(client, "log", "/key", "--from="+s.Endpoint).Output()
					value, err := exec.Command(client, "get", "/key", "--revision=7", "--from="+s.Endpoint).Output()
					if n := strings.Count(string(log), "/key"); n != len(values) || !strings.Contains(string(value), values[5]) {
						t.Fatalf("%s finds %d of %d versions in %s: %v, %v", client, n, len(values), s.Program, logErr, err)
					}
				}
			}
			writeAndRead(s)
			s.Program = current
			s.Restart()
			writeAndRead(s)
			if name != "SQLite" {
				writeAndRead(harness.StartProgram(t, harness.Keelson, previous, "--name=old", "--datastore", url, "--history-retention=1h"))
				writeAndRead(s)
			}
		})
	}
}
