package kinemode

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/migrate/takeover"
	"github.com/keelson-io/keelson/internal/testaid"
)

// outcome returns what a command line means. It starts nothing.
func outcome(t *testing.T, line string, environ ...string) string {
	s, err := parse(strings.Fields(line), environ)
	var c *config.Config
	if err == nil {
		c, err = s.translate(environ)
	}
	if err != nil {
		if !errors.Is(err, config.ErrUsage) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", line, err)
		}
		return err.Error()
	}
	v := c.Server
	return fmt.Sprintf("%v %v notify=%v quota=%d compact=%s cert=%s pprof=%v log=%s,%s name=%s idle=%v ca=%s history=%v %v", v.ListenClientURLs, v.ListenMetricsURLs,
		v.WatchProgressNotifyInterval, v.QuotaBackendBytes, v.AutoCompactionRetention, v.TLS.CertFile, v.EnablePprof, c.Log.Format, c.Log.Level, v.Name, s.idle,
		v.TLS.TrustedCAFile, v.HistoryRetention, c.Warnings)
}

func TestFlags(t *testing.T) {
	const secure = "--server-cert-file=s.crt --server-key-file=s.key "
	for _, tt := range []struct{ line, environ, want string }{
		{"", "ETCD_NAME=x KINE_PORT=tcp://10.0.0.1:1 KINE_DEBUG= AWS_REGION=x",
			"[http://0.0.0.0:2379] [] notify=5s quota=-1 compact=0 cert= pprof=false log=console,info name=default idle=[]"},
		{"-listen-address unix://k,1.sock -metrics-bind-address 0", "", "[unix://./k%2C1.sock] []"},
		{"--listen-address=tcp://[::1]:1", "KINE_LISTEN_ADDRESS=:2 KINE_METRICS_BIND_ADDRESS=127.0.0.1:3", "[http://[::1]:1] [http://127.0.0.1:3]"},
		{"--listen-address=", "", "--listen-address is empty"},
		{"", "KINE_LISTEN_ADDRESS=", "KINE_LISTEN_ADDRESS is empty"},
		{"--endpoint=", "", "--endpoint is empty"},
		{"", "KINE_ENDPOINT=", "KINE_ENDPOINT is empty"},
		{"--endpoint=postgres://u:secret@h/$(DB_SCHEMA)", "", "not expanded"},
		{"--metrics-bind-address=", "", "--metrics-bind-address is empty"},
		{secure + "--trusted-ca-file=", "", "--trusted-ca-file is empty: give it a value. If you remove it, clients need NO"},
		{"--ca-file= --cert-file= --key-file= --trusted-ca-file=", "", "history=0s []"},
		{"--cert-file=db.crt --key-file=db.key", "", "cert= "},
		{secure + "--listen-address=unix:///k", "KINE_METRICS_BIND_ADDRESS=:8080", "[unixs:///k] [https://0.0.0.0:8080]"},
		{secure + "--metrics-ignore-tls-config", "KINE_METRICS_BIND_ADDRESS=:8080", "[https://0.0.0.0:2379] [http://0.0.0.0:8080]"},
		{"--compact-interval=5m --debug --log-format=json", "KINE_METRICS_ENABLE_PROFILING=true", "compact=5m0s cert= pprof=true log=json,debug"},
		{"--compact-interval=500ms", "", "compact=1s "},
		{"--endpoint=mysql://u@tcp(h)/d?innodb_snapshot_isolation=off&wait_timeout=600", "", "idle=[]"},
		{"--disable-health-key --debug", "", "log=console,debug"},
		{"--poll-batch-size 5 --s3-bucket=", "KINE_COMPACT_TIMEOUT=1s", "idle=[compact-timeout poll-batch-size]"},
		{"", "KEELSON_QUOTA_BACKEND_BYTES=8GiB", "quota=8589934592"},
		{secure, "KEELSON_TRUSTED_CA_FILE=ca.crt", "ca=ca.crt history=0s []"},
		{"", "KEELSON_CERT_FILE=s.crt KEELSON_KEY_FILE=s.key", "[https://0.0.0.0:2379]"},
		{"", "KEELSON_LISTEN_CLIENT_URLS=unix:///k", "KEELSON_LISTEN_CLIENT_URLS is ignored"},
		{"", "KEELSON_AUTO_TLS=true", "KEELSON_AUTO_TLS is ignored"},
		{"", "KEELSON_HISTORY_RETENTION=1h", "history=1h0m0s []"},
		{"", "KEELSON_DATASTORE=memory", "KEELSON_DATASTORE cannot be used"},
		{"", "KEELSON_FORCE_NEW_CLUSTER=true", "KEELSON_FORCE_NEW_CLUSTER is for the nodes"},
		{"", "KEELSON_WAL_DIR=/wal", "KEELSON_WAL_DIR is for the nodes"},
		{"", "KEELSON_LAZY_SYNC=1m", "history=0s []"},
		{"--endpoint=mysql://u@tcp(h)/d", "KEELSON_LAZY_SYNC=1m", "history=0s []"},
		{"", "KEELSON_LAZY_SYNC=-1m", "negative"},
		{"--endpoint=mysql://u:secret@tcp(h)/d?typo=1", "", `--endpoint: mysql: URL: it has the unknown parameter "typo"`},
		{"", "KINE_DEBUG=maybe", `KINE_DEBUG="maybe" is not a valid value`},
		{"", "KINE_S3_BUCKET=b", "t4 driver"},
		{"--trusted-ca-file=ca.crt", "", "no client is verified"},
		{"--server-cert-file=s.crt", "", "set both or none"},
		{"--listen-address=2379", "", "write host:port"},
		{"--log-format=console", "", "use plain or json"},
		{"--data-dir=x", "", "--data-dir cannot be used"},
		{"--typo=x", "", "not defined: -typo"},
		{"--history-retention 2h --restore-if-empty --snapshot-schedule=@daily --snapshot-dir=d", "KEELSON_HISTORY_RETENTION=1h", "history=2h0m0s []"},
		{"--history-retention=long", "", "--history-retention"},
		{"--backup-encrypt-to=a --backup-encrypt-to=b", "", "set twice"},
		{"--listen-client-urls=unix:///k", "", "--listen-client-urls is ignored"},
		{"--lazy-sync=1m --endpoint=mysql://u@tcp(h)/d", "", "history=0s []"},
		{"postgres://u:secret@h", "", "only flags"},
		{"--endpoint:postgres://u:secret@h", "", "malformed"},
	} {
		environ := strings.Fields(tt.environ)
		if !strings.Contains(tt.environ, "KINE_LISTEN_ADDRESS") {
			environ = append(environ, "KINE_LISTEN_ADDRESS=0.0.0.0:2379")
		}
		if got := outcome(t, tt.line, environ...); !strings.Contains(got, tt.want) {
			t.Errorf("%s %s:\n got %s\nwant %s", tt.environ, tt.line, got, tt.want)
		}
	}
	if got := outcome(t, ""); !strings.Contains(got, "--listen-address is missing") {
		t.Errorf("without an address: %s", got)
	}
}

func TestAllowPlaintext(t *testing.T) {
	for endpoint, added := range map[string]string{
		"postgres://u:a?b@h/d":             "?sslmode=prefer",
		"postgres://u@h/d?search_path=a":   "&sslmode=prefer",
		"postgres://u@h/d?sslmode=require": "",
		"mysql://u@tcp(h)/d":               "?tls=preferred",
		"mysql://u@tcp(h)/d?tls=true":      "",
		"mysql://":                         "",
		"sqlite://state.db":                "",
	} {
		s, err := parse([]string{"--allow-plaintext", "--endpoint=" + endpoint}, nil)
		if err != nil || s.endpoint != endpoint+added {
			t.Errorf("%s: %+v, %v", endpoint, s, err)
		}
	}
}

// TestParentsInSocketPath: a path that cannot be listened on must be refused before the takeover.
func TestParentsInSocketPath(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := errors.Join(os.MkdirAll("real/deep", 0o700), os.Symlink("real/deep", "link")); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		"link/../k.sock":      "[unix://./real/k.sock]",
		"link/../deep/k.sock": "[unix://./real/deep/k.sock]",
		"missing/../k.sock":   "write the path without ..",
		"link/../new/k.sock":  "write the path without ..",
		"real/new/k.sock":     "[unix://./real/new/k.sock]",
	} {
		if got := outcome(t, "--listen-address=unix://"+path); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
}

// TestTranslations fails if the server no longer says a phrase that kine mode translates.
func TestTranslations(t *testing.T) {
	var source strings.Builder
	testaid.Must(t, filepath.WalkDir(testaid.Path("."), func(path string, _ fs.DirEntry, err error) error {
		isSource := filepath.Ext(path) == ".go" && !strings.HasSuffix(path, "_test.go")
		if err != nil || !isSource || strings.HasSuffix(path, "takeover/wording.go") {
			return err
		}
		text, err := os.ReadFile(path)
		source.Write(text)
		return err
	}))
	for pair := range slices.Chunk(takeover.Translations, 2) {
		if !strings.Contains(source.String(), pair[0]) {
			t.Errorf("%q has been reworded", pair[0])
		}
	}
}
