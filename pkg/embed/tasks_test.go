package embed

import (
	"context"
	"database/sql"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"runtime/pprof"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/keelson-io/keelson/internal/automatic"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/mytest"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// TestEveryGoroutineHasARow starts servers under a label that is no job. A goroutine that nobody has declared keeps it.
func TestEveryGoroutineHasARow(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	monitor := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(monitor.Close)
	shared := func(url string) []Config { return []Config{{Datastore: url}, {Datastore: url}} }
	for name, configs := range map[string]func(*testing.T) []Config{
		"SQLite":     func(*testing.T) []Config { return []Config{{LazySync: time.Minute}} },
		"memory":     func(*testing.T) []Config { return []Config{{Datastore: "memory://"}} },
		"PostgreSQL": func(t *testing.T) []Config { return shared(pgtest.ForTest(t).URL("postgres")) },
		"MySQL":      func(t *testing.T) []Config { return shared(mytest.ForTest(t).URL("keelson")) },
		"cluster":    func(t *testing.T) []Config { return Fixture.Configs(testaid.ShortDir(t), 3) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var servers []*Server
			backups := BackupConfig{Schedule: "@daily", Dir: t.TempDir(), Continuous: t.TempDir()}
			for _, cfg := range configs(t) {
				cfg.HeartbeatURL, cfg.CompactEarly, cfg.AutoCompactionRetention = monitor.URL, true, "1h"
				if name != "memory" {
					cfg.Backup, cfg.HistoryRetention = backups, time.Hour
				}
				pprof.Do(t.Context(), pprof.Labels(jobs.Label, t.Name()), func(context.Context) {
					s, _ := start(t, cfg)
					servers = append(servers, s)
				})
			}
			for _, s := range servers {
				awaitReady(t, s)
				c := clientOf(t, s)
				testaid.Eventually(t, "a write", func() bool { return errorOf(c.Put(t.Context(), "k", "v")) == nil })
			}
			var running map[string][]string
			defer func() {
				if t.Failed() {
					t.Errorf("without a job: %v", running[t.Name()])
				}
			}()
			testaid.Eventually(t, "each goroutine has a job", func() bool {
				running = ownGoroutines()
				return len(running[t.Name()]) == 0 && len(running[string(jobs.Write)]) > 0
			})
			for label := range maps.Keys(running) {
				isJob := slices.ContainsFunc(automatic.Table, func(row automatic.Row) bool { return string(row.Job) == label })
				if !isJob && !strings.HasPrefix(label, "Test") {
					t.Errorf("the job %q of %v has no row", label, running[label])
				}
			}
		})
	}
}

var (
	jobLabel = regexp.MustCompile(`# labels: .*"job":"([^"]+)"`)
	frame    = regexp.MustCompile(`(?m)^#\t0x\w+\t(\S+)\+0x\w+\s+(\S+)`)
	launcher = regexp.MustCompile(`^(runtime|sync|context|golang.org/x/sync/errgroup)\.`)
)

// ownGoroutines returns, by job, the first functions of the labeled goroutines that keelson has started. Those of libraries do not count.
func ownGoroutines() map[string][]string {
	var profile strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&profile, 1)
	byJob := map[string][]string{}
	for stack := range strings.SplitSeq(profile.String(), "\n\n") {
		label := jobLabel.FindStringSubmatch(stack)
		frames := slices.DeleteFunc(frame.FindAllStringSubmatch(stack, -1), func(f []string) bool { return launcher.MatchString(f[1]) })
		if label == nil || len(frames) == 0 {
			continue
		}
		if first := frames[len(frames)-1]; strings.Contains(first[1], "/keelson/") && !strings.Contains(first[2], "_test.go") {
			byJob[label[1]] = append(byJob[label[1]], first[1])
		}
	}
	return byJob
}

// TestDeadSessionsSwitch: a session holds the write lock as a frozen server would. Only a server that may do so ends it.
func TestDeadSessionsSwitch(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	for name, open := range map[string]func(*testing.T) (url string, freeze func()){"PostgreSQL": frozenPostgres, "MySQL": frozenMySQL} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url, freeze := open(t)
			forbidden, _ := start(t, Config{Datastore: url, DisableActions: []string{"dead_sessions"}})
			allowed, hook := start(t, Config{Datastore: url})
			held := func(s *Server, limit time.Duration) bool {
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				defer cancel()
				return errorOf(clientOf(t, s).Put(ctx, "k", "v")) != nil
			}
			freeze()
			testaid.Eventually(t, "the session is ended", func() bool { return !held(allowed, time.Minute) })
			testaid.AwaitLine(t, hook, "ended database sessions")
			if !strings.Contains(metricsOf(t, allowed), `keelson_automatic_actions_total{action="dead_sessions"} 1`) {
				t.Error("the action is not counted")
			}
			testaid.Must(t, allowed.Close())
			freeze()
			if !held(forbidden, 3*sqllog.TurnSilence) || len(forbidden.set.actions.Latest()) > 0 {
				t.Error("a server has ended the session, although that is turned off")
			}
		})
	}
}

func frozenPostgres(t *testing.T) (url string, freeze func()) {
	url = pgtest.ForTest(t).URL("postgres")
	return url, func() {
		conn, err := pgconn.Connect(t.Context(), url)
		testaid.Must(t, err)
		t.Cleanup(func() { _ = conn.Conn().Close() })
		pipeline := conn.StartPipeline(context.Background()) // without a Sync message, the session stays active
		pipeline.SendQueryParams("/* keelson */ SELECT FROM keelson.head FOR UPDATE", nil, nil, nil, nil)
		pipeline.SendFlushRequest()
		testaid.Must(t, pipeline.Flush())
		result, err := pipeline.GetResults()
		testaid.Must(t, err)
		testaid.Must(t, result.(*pgconn.ResultReader).Read().Err)
	}
}

func frozenMySQL(t *testing.T) (url string, freeze func()) {
	server := mytest.ForTest(t)
	return server.URL("keelson"), func() {
		db, err := sql.Open("mysql", server.DSN("keelson"))
		testaid.Must(t, err)
		t.Cleanup(func() { _ = db.Close() })
		tx, err := db.BeginTx(t.Context(), nil)
		testaid.Must(t, err)
		testaid.Must(t, errorOf(tx.ExecContext(t.Context(), "SELECT * FROM keelson_log WHERE seq = 0 FOR UPDATE")))
		testaid.Must(t, errorOf(tx.ExecContext(t.Context(), "DO GET_LOCK(CONCAT('keelson/turn/', LEFT(SHA2(DATABASE(), 256), 32)), 60)")))
	}
}
