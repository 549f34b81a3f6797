package inspect_test

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/aged"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/pkg/embed"
)

// TestHistoryRoundTrips: a question takes a few round trips to the database, not a few for each of the 24 packs.
// TestQuestionSharesConnection in sqllog covers the logins.
func TestHistoryRoundTrips(t *testing.T) {
	t.Parallel()
	database, dir, cfg := pgtest.ForTest(t, "log_line_prefix=@%p:"), testaid.ShortDir(t), embed.DefaultConfig()
	cfg.Datastore, cfg.HistoryRetention = database.URL("postgres"), 24*time.Hour // a pack for each hour, whenever the day ends
	cfg.DataDir = t.TempDir()
	cfg.ListenClientURLs, cfg.Logger = []string{"unix://" + dir + "/k.sock"}, testaid.NoLog()
	day, err := aged.Generate(t.Context(), cfg, aged.Small)
	testaid.Must(t, err)
	readLog := func() string {
		log, err := os.ReadFile(database.LogFile())
		testaid.Must(t, err)
		return string(log)
	}
	at := day.End.Add(-13 * time.Hour).Format(time.RFC3339)
	for _, c := range []struct {
		question, answer string
		listings, reads  int // at most
	}{
		{"log --summary -n " + aged.Namespace, "kubectl-edit", 3, 2},
		{"undelete ns/" + aged.Deleted, "app-9", 15, 5},
		{"undo --at=" + at + " --dry-run --kubeconfig=/dev/null -n " + aged.Namespace, "configmap/app-0", 9, 10},
	} {
		t.Run(strings.Fields(c.question)[0], func(t *testing.T) {
			// A new server has nothing cached from the previous question.
			server := clitest.NewServer(t, "--history-retention=24h", "--datastore="+database.URL("postgres", "log_statement=all"))
			before := len(readLog())
			stdout, stderr, _ := clitest.Run(t, nil, strings.Fields(c.question+" --from="+server.Endpoint)...)
			if !strings.Contains(stdout, c.answer) {
				t.Fatalf("the answer lacks %s:\n%s%s", c.answer, stdout, stderr)
			}
			listings, reads := countHistoryStatements(readLog()[before:])
			t.Logf("%d listings and %d reads", listings, reads)
			if reads == 0 || listings > c.listings || reads > c.reads {
				t.Errorf("want at most %d listings and 1 to %d reads", c.listings, c.reads)
			}
		})
	}
}

var (
	historyListing = regexp.MustCompile(`(?m)^@(\d+):LOG: .*SELECT name, octet_length\(data\) FROM`)
	historyRead    = regexp.MustCompile(`(?m)^@(\d+):DETAIL: .*\$1 = '\{?([\d,]+)\}?', \$2 = '\{?([\d,]+)\}?', \$3 = '\{?([a-z]+-[^'}]+)`)
)

// countHistoryStatements counts a question's statements in PostgreSQL's log. On a slow machine the question outlives its connection,
// and with it the cache. So a read does not count if it only repeats parts that other connections have read.
func countHistoryStatements(log string) (listings, reads int) {
	readers := map[string]bool{}         // by process ID
	lastReader := map[[3]string]string{} // by blob, position and length
	for _, read := range historyRead.FindAllStringSubmatch(log, -1) {
		pid, positions, lengths := read[1], strings.Split(read[2], ","), strings.Split(read[3], ",")
		repeated := true
		for i, blob := range strings.Split(read[4], ",") {
			part := [3]string{blob, positions[i], lengths[i]}
			repeated = repeated && lastReader[part] != "" && lastReader[part] != pid
			lastReader[part] = pid
		}
		readers[pid] = true
		if !repeated {
			reads++
		}
	}
	for _, listing := range historyListing.FindAllStringSubmatch(log, -1) {
		if readers[listing[1]] { // housekeeping lists the history on other connections
			listings++
		}
	}
	return listings, reads
}
