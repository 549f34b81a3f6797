package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
)

func TestEveryDurationAndSizeTakesUnits(t *testing.T) {
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	New().AddFlags(fs)
	fs.VisitAll(func(f *pflag.Flag) {
		var typed, want string
		switch {
		case f.Value.Type() == "duration":
			typed, want = "7d", "168h0m0s"
		case strings.HasSuffix(f.Name, "-bytes"):
			typed, want = "1GiB", "1073741824"
		case f.Value.Type() == "ms":
			typed, want = "1.5s", "1500"
		case f.Name == "auth-token-ttl":
			typed, want = "1d", "86400"
		default:
			return
		}
		if err := fs.Set(f.Name, typed); err != nil || f.Value.String() != want {
			t.Errorf("--%s=%s is %s, %v; want %s", f.Name, typed, f.Value, err, want)
		}
	})
	c, err := parse([]string{"--auto-compaction-retention=7d", "--snapshot-schedule=@daily", "--snapshot-retention=2w", "--history-retention=1d12h"}, nil)
	if err != nil || c.Server.HistoryRetention != 36*time.Hour {
		t.Errorf("%v, %v", c, err)
	}
}

func TestSizeWithoutItsUnit(t *testing.T) {
	for value, warned := range map[string]bool{"8": true, "8192": true, "8GiB": false, "0": false, "-1": false} {
		c, err := parse([]string{"--quota-backend-bytes=" + value}, nil)
		if err != nil || (len(c.Warnings) > 0) != warned {
			t.Errorf("a quota of %s: %q, %v", value, c.Warnings, err)
		}
	}
}

// TestAdviceToQuote follows the advice.
func TestAdviceToQuote(t *testing.T) {
	for _, setting := range []string{"snapshot-schedule: @daily", "snapshot-schedule: */15 * * * *", "cors: *", "name: a: b"} {
		key, value, _ := strings.Cut(setting, ": ")
		_, err := parse([]string{"--config-file=" + writeFile(t, "log-level: &level info\r\n"+setting+"\r\nmetrics: basic\r\n")}, nil)
		if err == nil || !strings.Contains(err.Error(), "line 2: put the value of "+key+" in quotes") {
			t.Errorf("%s: %v", setting, err)
		}
		if _, err := parse([]string{"--config-file=" + writeFile(t, key+`: "`+value+`"`)}, nil); err != nil {
			t.Errorf("%s in quotes: %v", setting, err)
		}
	}
}

func TestPaths(t *testing.T) {
	t.Chdir(t.TempDir())
	environ := []string{"HOME=/home/k", "STATE_DIRECTORY=/var/lib/k", "pod=a"}
	dataDir := func(value string) (*Config, error) {
		return parse([]string{"--config-file=" + writeFile(t, "data-dir: "+value)}, environ)
	}
	for value, want := range map[string]string{
		"~/data": "/home/k/data", "$STATE_DIRECTORY": "/var/lib/k", "${STATE_DIRECTORY}/${pod}": "/var/lib/k/a", "/a~b/c$d": "/a~b/c$d",
	} {
		if c, err := dataDir(value); err != nil || c.Server.DataDir != want || len(c.Warnings) > 0 {
			t.Errorf("%s: %+v, %v", value, c, err)
		}
	}
	if _, err := dataDir("$UNSET/data"); err == nil || !strings.Contains(err.Error(), "--data-dir: $UNSET/data needs the variable UNSET") {
		t.Errorf("a variable that is not set: %v", err)
	}
	if c, err := dataDir("/data/$UNSET"); err != nil || c.Server.DataDir != "/data/$UNSET" || len(c.Warnings) != 1 {
		t.Errorf("a variable that is not set, further on: %+v, %v", c, err)
	}

	const database = "postgres://u:$HOME@h/db"
	c, err := parse([]string{"--listen-client-urls=http://127.0.0.1:1,unix://~/k.sock", "--datastore=" + database}, environ)
	if err != nil || c.Server.Datastore != database || !slices.Equal(c.Server.ListenClientURLs, []string{"http://127.0.0.1:1", "unix:///home/k/k.sock"}) {
		t.Errorf("URLs: %+v, %v", c, err)
	}

	// A server that keeps its data under the unexpanded name must find it again.
	for _, value := range []string{"~/data", "$STATE_DIRECTORY", "$UNSET"} {
		if err := os.MkdirAll(filepath.FromSlash(value), 0o700); err != nil {
			t.Fatal(err)
		}
		if c, err := dataDir(value); err != nil || c.Server.DataDir != value || len(c.Warnings) != 1 {
			t.Errorf("%s exists: %+v, %v", value, c, err)
		}
	}
}
