package config

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/config/generated"
	"github.com/keelson-io/keelson/internal/testaid"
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
	if _, err := dataDir("/data/$UNSET"); err == nil || !strings.Contains(err.Error(), "the variable UNSET is not set") {
		t.Errorf("a variable that is not set, further on: %v", err)
	}

	const database = "postgres://u:$HOME@h/db"
	c, err := parse([]string{"--listen-client-urls=http://127.0.0.1:1,unix://~/k.sock", "--datastore=" + database}, environ)
	if err != nil || c.Server.Datastore != database || !slices.Equal(c.Server.ListenClientURLs, []string{"http://127.0.0.1:1", "unix:///home/k/k.sock"}) {
		t.Errorf("URLs: %+v, %v", c, err)
	}

	// A server that keeps its data under the unexpanded name must find it again.
	for _, value := range []string{"~/data", "$STATE_DIRECTORY", "$UNSET", "data/${UNSET}"} {
		testaid.WriteFiles(t, value, map[string]string{"keelson.db": ""})
		if c, err := dataDir(value); err != nil || c.Server.DataDir != value || len(c.Warnings) != 1 {
			t.Errorf("%s exists: %+v, %v", value, c, err)
		}
	}
}

// TestSpellings reads each value as a flag, a variable and a key. want is the flag's value, or a part of the refusal.
func TestSpellings(t *testing.T) {
	for _, tt := range []struct{ name, text, want string }{
		{"enable-pprof", "yes", "true"}, {"enable-pprof", "On", "true"}, {"enable-grpc-gateway", "off", "false"},
		{"strict-reconfig-check", "N", "false"}, {"enable-v2", "no", "false"}, {"enable-pprof", "True", "true"},
		{"feature-gates", "PriorityRequest=yes", "PriorityRequest=true"},
		{"snapshot-count", "1e+06", "1000000"}, {"max-wals", "1e+06", "1000000"}, {"election-timeout", "5e+03", "5000"},
		{"auth-token-ttl", "1e+06", "1000000"}, {"max-txn-ops", "1.5e+00", "must be a non-negative integer"},
		{"max-txn-ops", "007", "7"}, {"max-txn-ops", "090", "90"}, {"max-txn-ops", "0o10", "8"}, {"max-wals", "010", "10"},
		{"quota-backend-bytes", "010GiB", "10737418240"}, {"corrupt-check-time", "010000000", "with a unit"},
		{"unix-socket-mode", "0660", "0660"}, {"unix-socket-mode", "660", "0660"}, {"unix-socket-mode", "0o640", "0640"},
		{"unix-socket-mode", "600", "0600"}, {"unix-socket-mode", "440", "0440"},
		{"unix-socket-mode", "432", `such as "0660"`}, {"unix-socket-mode", "416", `such as "0640"`},
		{"unix-socket-mode", "384", `such as "0600"`}, {"unix-socket-mode", "504", `such as "0770"`},
		{"history-retention", "0", "0s"}, {"history-retention", "2592000s", "720h0m0s"},
		{"history-retention", "2592000", "2592000s if seconds are meant"}, {"history-retention", "2.592e+06", "2592000s if"},
		{"history-retention", "2592000000", "if seconds are meant"}, {"history-retention", "1000000000", "if seconds are meant"},
		{"history-retention", "0.0", "write it with a unit"}, {"lazy-sync", "3600000", "if seconds are meant"},
		{"history-retention", `""`, "not a duration"},
	} {
		for _, from := range sources(t) {
			got, ok := from.load(profile{}, tt.name, tt.text, (*Config).Read)
			if !ok {
				continue
			}
			if got.err != nil && !strings.Contains(got.err.Error(), tt.want) || got.err == nil && got.value != tt.want {
				t.Errorf("%s %s from %s: %q, %v; want %s", tt.name, tt.text, from.name, got.value, got.err, tt.want)
			}
		}
	}
}

// TestLeadingZero: want is the decimal value, and octal is what etcd reads, if that differs.
func TestLeadingZero(t *testing.T) {
	for _, tt := range []struct{ name, text, want, octal string }{
		{"max-txn-ops", "010", "10", "8"}, {"quota-backend-bytes", "010000000000", "10000000000", "1073741824"},
		{"heartbeat-interval", "0100", "100", "64"}, {"auth-token-ttl", "0300", "300", "192"},
		{"max-txn-ops", "007", "7", ""}, {"max-txn-ops", "090", "90", ""},
	} {
		for _, from := range sources(t) {
			got, ok := from.load(profile{}, tt.name, tt.text, (*Config).Read)
			if !ok {
				continue
			}
			testaid.Must(t, got.err)
			warnings := strings.Join(got.config.Warnings, "\n")
			warns := strings.Contains(warnings, "write "+tt.want+", or "+tt.octal)
			if got.value != tt.want || warns != (tt.octal != "") {
				t.Errorf("%s %s from %s: %q, with the warnings %q", tt.name, tt.text, from.name, got.value, warnings)
			}
		}
	}
}

func TestNumbersOnlyInFiles(t *testing.T) {
	for line, want := range map[string]string{
		"watch-progress-notify-interval: 5e+09": "5s", "corrupt-check-time: 1000000": "1ms", "snapshot-count: 1000.0": "1000",
		"history-retention: 86400000000000": "24h0m0s", "continuous-backup-interval: 500000000": "500ms",
	} {
		name, text, _ := strings.Cut(line, ": ")
		got, _ := fileSource(t).load(profile{}, name, text, (*Config).Read)
		if got.err != nil || got.value != want || (len(got.config.Warnings) == 0) != isEtcdFlag(name) {
			t.Errorf("%s: %q, %v, %q", line, got.value, got.err, got.config.Warnings)
		}
	}
}

func TestRefusalNamesSourcesAndWarnings(t *testing.T) {
	file := writeFile(t, "listen-peer-urls: https://127.0.0.1:1\n"+
		"peer-transport-security:\n  peer-trusted-ca-file: a\n  client-cert-auth: true\n")
	for _, tt := range []struct{ arg, variable, want string }{
		{"--config-file=" + file, "", file + ", line 4: peer-client-cert-auth"},
		{"--config-file=" + file, "", "warning: " + file + ", line 3: peer-trusted-ca-file is ignored"},
		{"--name=a", "ETCD_LOG_LEVEL=loud", "comes from ETCD_LOG_LEVEL"},
		{"--name=a", "KEELSON_LISTEN_CLIENT_URLS=http://example.com:1", "comes from KEELSON_LISTEN_CLIENT_URLS"},
		{"--datastore=memory", "KEELSON_PRESET=kubernetes", "comes from KEELSON_PRESET"},
	} {
		if _, err := parse([]string{tt.arg}, []string{tt.variable}); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s %s: %v; want %q", tt.arg, tt.variable, err, tt.want)
		}
	}
}

func TestLimitsOfFiles(t *testing.T) {
	aliases := "a0: &a0 [x, x]\n"
	for i := range 40 {
		aliases += fmt.Sprintf("a%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
	}
	for what, tt := range map[string]struct{ content, want string }{
		"size":    {"name: " + strings.Repeat("a", 1<<20), "the limit is 1 MiB"},
		"keys":    {strings.Repeat("name: a\n", 8000), "the limit is 10000 keys"},
		"nesting": {"name: " + strings.Repeat("[", 20) + strings.Repeat("]", 20), "the limit is 16 levels"},
		"cycle":   {"name: &x [*x]", "the limit is 16 levels"},
		"aliases": {aliases, "the limit is"},
		"copies":  {"name: &x " + strings.Repeat("a", 1<<19) + "\ncors: [*x, *x, *x]", "with 1 MiB together"},
		"syntax":  {strings.Repeat("name: a\n", 8000) + "x: [", "yaml: "},
	} {
		own, other := writeFile(t, tt.content), writeFile(t, "")
		testaid.Must(t, os.WriteFile(generated.Path(other), []byte(tt.content), 0o600))
		for _, file := range []string{own, other} {
			if _, err := parse([]string{"--config-file=" + file}, nil); err == nil || !testaid.Shows(t, err.Error(), file, tt.want) {
				t.Errorf("%s: %.200v", what, err)
			}
		}
	}
	if _, err := parse([]string{"--config-file=" + writeFile(t, strings.Repeat("# a comment\n", 80_000)+"name: a")}, nil); err != nil {
		t.Errorf("a large file within the limits: %v", err)
	}
	for _, args := range []string{
		"--config-file=/dev/zero", "--backup-identity-file=/dev/zero", "--backup-encrypt-to=/dev/zero",
		"--auth-token=jwt,sign-method=RS256,priv-key=/dev/zero",
		"--continuous-backup=s3://bucket/p --snapshot-s3-env-file=/dev/zero",
		"--continuous-backup=s3://bucket/p --snapshot-s3-endpoint=https://127.0.0.1:1 --snapshot-s3-ca-file=/dev/zero",
		"--datastore=postgres://u@127.0.0.1/d?sslmode=verify-full&sslrootcert=/dev/zero",
		"--datastore=postgres://u@127.0.0.1/d?passfile=/dev/zero",
	} {
		if _, err := parse(strings.Fields(args), nil); err == nil || !strings.Contains(err.Error(), "too large") {
			t.Errorf("%s: %v", args, err)
		}
	}
}

// A server may have its data in a directory that is named after a leftover.
func TestLeftoverThatExists(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, dir := range []string{"None", `"data"`, "{{ dir }}", "data\r", "False"} {
		if c, err := parse([]string{"--data-dir=" + dir}, nil); err == nil && c.Server.DataDir == dir {
			t.Errorf("%q would be created", dir)
		}
		testaid.WriteFiles(t, dir, map[string]string{"keelson.db": ""})
		if c, err := parse([]string{"--data-dir=" + dir}, nil); err != nil || c.Server.DataDir != dir || len(c.Warnings) != 1 {
			t.Errorf("%q exists: %q, %q, %v", dir, c.Server.DataDir, c.Warnings, err)
		}
	}
}

func TestNoLeftover(t *testing.T) {
	for _, arg := range []string{
		"--log-outputs=/dev/null", "--name=Nonesuch", "--host-whitelist=[::1]", "--snapshot-schedule=none", "--auth-token=none",
		"--datastore=postgres://u:None@h/d", "--datastore=postgres://u:a$B{c@h/d", `--heartbeat-url="https://example.com/a"`,
		"--data-dir=1", "--name=false", "--continuous-backup=./0", "--continuous-backup=2027", "--continuous-backup=s3",
	} {
		if c, err := parse([]string{arg}, nil); err != nil || len(c.Warnings) > 0 {
			t.Errorf("%s: %q, %v", arg, c.Warnings, err)
		}
	}
}

// TestJudgedValues has the refusal or the warning of each line. It is empty for a harmless one.
func TestJudgedValues(t *testing.T) {
	const snapshots = "--snapshot-schedule=@daily --snapshot-dir="
	for _, tt := range []struct{ args, refusal, warning string }{
		{args: snapshots + "s3:/backups/prod", refusal: "use a directory or s3://"},
		{args: snapshots + "false", refusal: "write ./false"},
		{args: snapshots + "./false"},
		{args: snapshots + "s3/backups"},
		{args: "--continuous-backup=0", refusal: "write ./0"},
		{args: "--name=${NAME}", refusal: "not expanded"},
		{args: "--name=${NAME} --data-dir=data", refusal: "not expanded"},
		{args: "--name=${NAME} --datastore=postgres://u@127.0.0.1/d", refusal: "not expanded"},
		{args: "--initial-cluster-token=${NAME}", warning: "not expanded"},
		{args: "--history-retention=6m", warning: "m means minutes"},
		{args: "--history-retention=30m"},
		{args: "--history-retention=90s"},
		{args: "--auto-compaction-mode=revision --auto-compaction-retention=1e+06", refusal: "such as 1000"}, // as in etcd
	} {
		c, err := parse(strings.Fields(tt.args+" --listen-client-urls=unix:///run/k.sock"), nil)
		if (err != nil) != (tt.refusal != "") || err != nil && !strings.Contains(err.Error(), tt.refusal) {
			t.Errorf("%s: %v, want the refusal %q", tt.args, err, tt.refusal)
		}
		if err != nil {
			continue
		}
		if got := strings.Join(c.Judge(), "\n"); (got == "") != (tt.warning == "") || !strings.Contains(got, tt.warning) {
			t.Errorf("%s: %q, want the warning %q", tt.args, got, tt.warning)
		}
	}
}
