package sqllog_test

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"
	logrustest "github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/pgtest"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
	"github.com/keelson-io/keelson/pkg/drivers/mysql"
	"github.com/keelson-io/keelson/pkg/drivers/postgres"
)

// wantWarning checks undamaged data, whose report must have text.
func (d database) wantWarning(t *testing.T, at, text string) {
	t.Helper()
	report, err := d.check(t.Context(), at)
	testaid.Must(t, err)
	shown, err := json.Marshal(report)
	testaid.Must(t, err)
	if !report.Clean() || strings.Count(string(shown), text) != 1 {
		t.Errorf("want one warning with %q: %s", text, shown)
	}
}

// TestURLWarnings: servers, checks and readers all warn of a doubtful URL.
func TestURLWarnings(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		at := d.fill(t)
		for params, want := range pick(d,
			map[string]string{"&schema=other&schema=" + d.name: "more than one schema"},
			map[string]string{"&ssl-mode=REQUIRED": "TLS parameters have no effect"},
		) {
			if _, warnings := openWatched(t, d, at+params); len(warnings(want)) != 1 {
				t.Errorf("%s: the server does not warn", params)
			}
			d.wantWarning(t, at+params, want)
			logger, hook := logrustest.NewNullLogger()
			src, err := pick(d, postgres.Place(at+params).Source, mysql.Place(at+params).Source)(t.Context(), driver.SourceOptions{Logger: logrus.NewEntry(logger)})
			testaid.Must(t, err)
			testaid.Must(t, src.Close())
			if all := hook.AllEntries(); len(all) == 0 || !strings.Contains(all[0].Message, want) {
				t.Errorf("%s: a reader does not warn", params)
			}
		}
	})
}

// TestCheckWarnsOfReadOnly: the data is intact, but no server can use it.
func TestCheckWarnsOfReadOnly(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database) {
		at := d.fill(t)
		pick(d, func() { at += "&default_transaction_read_only=on" }, func() { setGlobal(t, d, "read_only", "ON") })()
		d.wantWarning(t, at, "is read-only")
	})
}

// sourceWarnings returns what a reader of the data logs.
func (d database) sourceWarnings(t *testing.T, at string) (logged string) {
	t.Helper()
	logger, hook := logrustest.NewNullLogger()
	logger.SetLevel(logrus.WarnLevel)
	src, err := pick(d, postgres.Place(at).Source, mysql.Place(at).Source)(t.Context(), driver.SourceOptions{Logger: logrus.NewEntry(logger)})
	testaid.Must(t, err)
	testaid.Must(t, src.Close())
	for _, e := range hook.AllEntries() {
		logged += e.Message + "\n"
	}
	return logged
}

func TestSourceWarnsOfReadOnly(t *testing.T) {
	d := sharedServer(t, "mysql").fresh()
	at := d.fill(t)
	if got := d.sourceWarnings(t, at); got != "" {
		t.Errorf("on the primary: %s", got)
	}
	setGlobal(t, d, "read_only", "ON")
	if got := d.sourceWarnings(t, at); !strings.Contains(got, "may lack the newest writes") {
		t.Errorf("on a replica: %q", got)
	}
}

// TestDivergedStandby: an old primary returns as a standby, with writes that the new one lacks.
func TestDivergedStandby(t *testing.T) {
	d, old := sharedServer(t, "postgres").fresh(), pgtest.ForTest(t)
	schema := "schema=" + d.name
	if got := d.sourceWarnings(t, d.fill(t)); got != "" {
		t.Errorf("on the primary: %s", got)
	}
	log, head := d.load(t, old.URL("postgres", schema), sharedtest.Quiet()), eventlog.Head{}
	sharedtest.AppendPut(t, log, &head, "b")
	sharedtest.AppendPut(t, log, &head, "c")
	testaid.Must(t, log.Close())
	testaid.Must(t, old.Stop())
	testaid.Must(t, old.Command("touch", filepath.Join(old.Dir(), "data", "standby.signal")).Run()) // as the server's user
	testaid.Must(t, old.Start())

	if got := d.sourceWarnings(t, old.URL("postgres", schema)); !strings.Contains(got, "may lack the newest writes") {
		t.Errorf("on the standby: %q", got)
	}
	alone := old.URL("postgres", schema, "host="+t.TempDir()+","+old.Dir(), "port=1,"+old.Port())
	if got := d.sourceWarnings(t, alone); !strings.Contains(got, "is not the primary") {
		t.Errorf("without the primary: %q", got)
	}
	const diverged = "each has writes that the other lacks"
	both := old.URL("postgres", schema, "host="+d.pg.Dir()+","+old.Dir(), "port="+d.pg.Port()+","+old.Port())
	if got := d.sourceWarnings(t, both); !strings.Contains(got, diverged) {
		t.Errorf("on both: %q", got)
	}
	if f := d.findings(t, both, 1)[0]; !strings.Contains(f.Problem, diverged) {
		t.Errorf("%+v", f)
	}
}

// TestCheckWarnsOfFsync: the data is intact, but a power cut may damage it.
func TestCheckWarnsOfFsync(t *testing.T) {
	d := sharedServer(t, "postgres").fresh()
	at := d.fill(t)
	set := func(statement, want string) {
		d.exec(t, statement, "SELECT pg_reload_conf()")
		retryUntil(t, func() error {
			return d.admin.QueryRow("SELECT 1 WHERE current_setting('fsync') = $1", want).Scan(new(int))
		})
	}
	defer set("ALTER SYSTEM RESET fsync", "on")
	set("ALTER SYSTEM SET fsync = off", "off")
	d.wantWarning(t, at, "fsync=off")
}

// TestAutoExplain: a plan that is logged as a warning says nothing about a commit.
func TestAutoExplain(t *testing.T) {
	d := sharedServer(t, "postgres").fresh()
	at := d.url(d.name) + "&session_preload_libraries=auto_explain&auto_explain.log_min_duration=0&auto_explain.log_level=warning"
	sharedtest.AppendPut(t, d.load(t, at, sharedtest.Quiet()), &eventlog.Head{}, "a")
}

// TestCheckWarnsOnce: a warning in the report is not logged as well.
func TestCheckWarnsOnce(t *testing.T) {
	d := sharedServer(t, "postgres").fresh()
	d.fill(t)
	defer logrus.StandardLogger().ReplaceHooks(logrus.StandardLogger().ReplaceHooks(logrus.LevelHooks{}))
	hook, absent := logrustest.NewGlobal(), t.TempDir()
	d.wantWarning(t, d.url(d.name)+"&host="+d.pg.Dir()+","+absent, "cannot tell whether")
	for _, e := range hook.AllEntries() {
		if strings.Contains(e.Message, absent) {
			t.Errorf("logged: %s", e.Message)
		}
	}
}
