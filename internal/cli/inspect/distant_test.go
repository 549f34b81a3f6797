package inspect_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/aged"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/pkg/embed"
)

// TestHistoryRoundTrips: a question takes a few round trips to the database, not a few for each pack.
func TestHistoryRoundTrips(t *testing.T) {
	t.Parallel()
	database, dir, cfg := pgtest.ForTest(t), testaid.ShortDir(t), embed.DefaultConfig()
	cfg.Datastore, cfg.HistoryRetention = database.URL("postgres"), 30*time.Hour
	cfg.DataDir = t.TempDir()
	cfg.ListenClientURLs, cfg.Logger = []string{"unix://" + dir + "/k.sock"}, testaid.NoLog()
	testaid.Must(t, clitest.ErrOf(aged.Generate(t.Context(), cfg, aged.Small)))
	link, err := aged.NewLink(dir, filepath.Join(database.Dir(), ".s.PGSQL."+database.Port()), 0)
	testaid.Must(t, err)
	t.Cleanup(func() { testaid.Must(t, link.Close()) })
	from := " --from=" + clitest.NewServer(t, "--history-retention=30h", "--datastore="+database.URL("postgres", "host="+dir)).Endpoint
	for _, c := range []struct {
		question, answer string
		most             int64
	}{
		{"log --summary -n " + aged.Namespace, "kubectl-edit", 20},
		{"undelete ns/" + aged.Deleted, "app-9", 40},
		{"undo --at=13h --dry-run --kubeconfig=/dev/null -n " + aged.Namespace, "configmap/app-0", 20},
	} {
		var trips, most int64
		for range 5 { // the server's housekeeping may add some
			link.HistoryTrips.Store(0)
			link.HistoryLogins.Store(0)
			began := time.Now()
			if stdout, stderr, _ := clitest.Run(t, nil, strings.Fields(c.question+from)...); !strings.Contains(stdout, c.answer) {
				t.Fatalf("%s:\n%s%s", c.question, stdout, stderr)
			}
			// On a slow machine, the question outlasts several connections. Each new one has to log in,
			// and one that has reached its age takes the indexes with it.
			const loginTrips, connectionAge = 6, 3 * time.Second
			most = c.most * int64(1+time.Since(began)/connectionAge)
			if trips = link.HistoryTrips.Load(); trips > 0 {
				trips = max(trips-max(link.HistoryLogins.Load()-1, 0)*loginTrips, 1)
			}
			if trips <= most {
				break
			}
		}
		if trips == 0 || trips > most {
			t.Errorf("%s takes %d round trips, want at most %d", c.question, trips, most)
		}
	}
}
