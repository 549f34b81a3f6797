package inspect_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
	"github.com/keelson-io/keelson/pkg/embed"
)

// TestGap: after each incident, log shows the gap, a moment within it is refused, and undo works across it.
func TestGap(t *testing.T) {
	t.Parallel()
	const damaged = "a value that the disk damages"
	damage := func(t *testing.T, dir string) {
		data, err := os.ReadFile(dir + "/data/keelson.db")
		testaid.Must(t, err)
		testaid.Must(t, os.WriteFile(dir+"/data/keelson.db", bytes.ReplaceAll(data, []byte(damaged), bytes.ToUpper([]byte(damaged))), 0o600))
	}
	for name, c := range map[string]struct {
		damage  bool
		command string
		last    int // the last revision that is kept
	}{
		"restore":                   {false, "restore DIR/snapshot.db --yes", 6},
		"restore over damaged data": {true, "restore DIR/backup --revision=6 --yes", 6},
		"repair":                    {true, "repair", 7},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := testaid.ShortDir(t)
			w := &clitest.Server{Dir: dir, Endpoint: "unix://" + dir + "/k.sock"}
			began, from := time.Now().Add(-time.Hour), " -n shop --from="+w.Endpoint
			var minutes atomic.Int64
			at := func(minute int64) time.Time { return began.Add(time.Duration(minute) * time.Minute).UTC() }
			testaid.Must(t, os.Mkdir(dir+"/backup", 0o700))
			s := clitest.Embed(t, embed.Config{
				DataDir: dir + "/data", ListenClientURLs: []string{w.Endpoint}, HistoryRetention: 24 * time.Hour,
				Internal: embed.Internal{Now: func() time.Time { return at(minutes.Load()) }},
				Backup:   embed.BackupConfig{Continuous: dir + "/backup", ContinuousInterval: 20 * time.Millisecond},
			})
			client := clitest.Connect(t, w.Endpoint)
			put := func(name, data string) {
				minutes.Add(1)
				testaid.Must(t, clitest.ErrOf(client.Put(t.Context(), "/registry/configmaps/shop/"+name, fmt.Sprintf(
					`{"apiVersion":"v1","kind":"ConfigMap","metadata":{"namespace":"shop","name":%q,"uid":%[1]q},"data":{"a":%q}}`, name, data))))
			}
			put("settings", "first")
			nodetest.AwaitShipped(t, dir+"/backup", 2)
			put("settings", "second")
			put("gone", "precious")
			testaid.Must(t, clitest.ErrOf(client.Compact(t.Context(), 4, clientv3.WithCompactPhysical())))
			testaid.Must(t, clitest.ErrOf(client.Delete(t.Context(), "/registry/configmaps/shop/gone")))
			put("settings", "third")
			clitest.MustRun(t, "snapshot", "save", dir+"/snapshot.db", "--endpoints="+w.Endpoint)
			put("lost", damaged)
			nodetest.AwaitShipped(t, dir+"/backup", 7)
			testaid.Must(t, errors.Join(client.Close(), s.Close()))
			if c.damage {
				damage(t, dir)
			}
			prints(t, clitest.ExitOK, strings.ReplaceAll(c.command+" --data-dir=DIR/data", "DIR", dir), "~history starts again")
			w.Restart(t, "--history-retention=24h", "--continuous-backup=none")

			before := fmt.Sprintf("select revision %d for the state before the gap", c.last)
			prints(t, clitest.ExitOK, "log"+from, fmt.Sprintf("\n%d-", c.last+1), "gap: ", `"first" → "second"`)
			prints(t, clitest.ExitOK, "log --summary"+from, "gap: ")
			prints(t, clitest.ExitOK, "log --operations"+from, "gap: ")
			prints(t, clitest.ExitOK, "log --until="+at(2).Format(time.RFC3339)+from, "~gap")
			prints(t, clitest.ExitFailed, fmt.Sprint("get cm --revision=", c.last+1, from), before)
			prints(t, clitest.ExitFailed, "get cm --at="+at(30).Format(time.RFC3339)+from, before)
			prints(t, clitest.ExitOK, fmt.Sprint("get cm/settings -o yaml --revision=", c.last, from), "a: third")
			prints(t, clitest.ExitOK, "get cm -o yaml --at="+at(4).Format(time.RFC3339)+from, "a: third")
			prints(t, clitest.ExitOK, "undelete cm/gone"+from, "a: precious")
			prints(t, clitest.ExitUsage, "undo --revision=4"+from, "recreate  configmap/gone", "revert    configmap/settings")
			prints(t, clitest.ExitOK, "status --endpoints="+w.Endpoint, "~gap")
		})
	}
}
