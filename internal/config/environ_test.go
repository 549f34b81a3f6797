package config

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
)

func TestEtcdVariables(t *testing.T) {
	file := "--config-file=" + writeFile(t, "name: filed\n")
	for _, tt := range []struct {
		what          string
		args, environ []string
		name          string // of the member: whose value won
		warnings      []string
		from          []string
	}{
		{"alone", nil, []string{"ETCD_NAME=etcd"}, "etcd", nil, []string{"ETCD_NAME"}},
		{"empty", []string{"--data-dir=/d"}, []string{"ETCD_NAME="}, "default", nil, nil},
		{"beside its own", nil, []string{"ETCD_NAME=etcd", "KEELSON_NAME=own"}, "own",
			[]string{"ETCD_NAME is ignored, because KEELSON_NAME is set: remove one of them"}, nil},
		{"beside the same", nil, []string{"ETCD_NAME=x", "KEELSON_NAME=x"}, "x", nil, nil},
		{"beside a flag", []string{"--name=flag"}, []string{"ETCD_NAME=etcd"}, "flag",
			[]string{"ETCD_NAME is ignored, because --name is set: remove one of them"}, nil},
		{"beside the same flag", []string{"--name=x"}, []string{"ETCD_NAME=x"}, "x", nil, nil},
		{"beside a file", []string{file}, []string{"ETCD_NAME=etcd"}, "filed",
			[]string{"ETCD_NAME is ignored, because --config-file is set: put name there, or use KEELSON_NAME"}, nil},
		{"own, beside a file", []string{file}, []string{"KEELSON_NAME=own"}, "own", nil, nil},
		{"the file", nil, []string{"ETCD_" + strings.Replace(file[2:], "config-file", "CONFIG_FILE", 1)}, "filed", nil, []string{"ETCD_CONFIG_FILE"}},
		{"what etcd has no flag for", nil, []string{"ETCD_UNSUPPORTED_ARCH=arm", "ETCD_VERIFY=all", "ETCD_VERSION=3", "ETCDCTL_API=3", "ETCDUTL_X=1", "ETCD=1"}, "default", nil, nil},
		{"what Kubernetes sets", nil, []string{
			"ETCD_SERVICE_HOST=10.0.0.1", "ETCD_SERVICE_PORT=2379", "ETCD_SERVICE_PORT_PEER=2380", "ETCD_PORT=tcp://10.0.0.1:2379",
			"ETCD_PORT_2379_TCP=tcp://10.0.0.1:2379", "ETCD_PORT_2379_TCP_ADDR=10.0.0.1", "ETCD_PEER_SERVICE_HOST=10.0.0.1",
			"ETCD_PROXY_PORT_2379_TCP_PROTO=tcp", "KEELSON_SERVICE_HOST=10.0.0.1", "KEELSON_PORT_2379_TCP=tcp://10.0.0.1:2379",
			"KEELSON_PEER_SERVICE_PORT=1",
		}, "default", nil, nil},
		{"typing errors", nil, []string{"ETCD_DATADIR=/x", "KEELSON_DATADIR=/x", "ETCD_CACHE_BYTES=1", "ETCD_ZZZZZZZZZZZZ=1", "KEELSON_ZZZZZZZZZZZZ=1"}, "default", []string{
			"ETCD_CACHE_BYTES is not known; did you mean KEELSON_CACHE_BYTES?",
			"ETCD_DATADIR is not known; did you mean ETCD_DATA_DIR?",
			"ETCD_ZZZZZZZZZZZZ is not known",
			"KEELSON_DATADIR is not known; did you mean KEELSON_DATA_DIR?",
		}, nil},
	} {
		t.Run(tt.what, func(t *testing.T) {
			c, err := parse(tt.args, tt.environ)
			if err != nil {
				t.Fatal(err)
			}
			if c.Server.Name != tt.name || !slices.Equal(c.Warnings, tt.warnings) || !slices.Equal(c.FromEtcd, tt.from) {
				t.Errorf("name %q, warnings %q, from etcd %q;\nwant %q, %q, %q", c.Server.Name, c.Warnings, c.FromEtcd, tt.name, tt.warnings, tt.from)
			}
		})
	}
}

// TestAsEtcdIsStarted: what installations give to etcd, of this version or older ones, is
// taken in each of its forms.
func TestAsEtcdIsStarted(t *testing.T) {
	file := func(text string) []string { return []string{"--config-file=" + writeFile(t, text)} }
	for _, tt := range []struct {
		what          string
		args, environ []string
		idle          []string
	}{
		{"defaults", []string{"--logger=zap", "--strict-reconfig-check", "--pre-vote=true", "--auto-tls=false", "--proxy=off", "--wal-dir="}, nil, nil},
		{"flags", []string{"-max-wals", "7", "--experimental-compaction-batch-limit=1", "-unsafe-no-fsync", "--name=x"}, nil, []string{"compaction-batch-limit", "max-wals", "unsafe-no-fsync"}},
		{"variables", nil, []string{"ETCD_MAX_WALS=7", "ETCD_EXPERIMENTAL_MEMORY_MLOCK=True", "KEELSON_LOGGER=x", "ETCD_NAME=x"}, []string{"logger", "max-wals", "memory-mlock"}},
		{"file", file("max-wals: 7\nlogger: zap\nname: x\nwal-dir:\nclient-transport-security:\n  auto-tls: false\n  client-cert-file: x\nsocket-options:\n"), nil, []string{"client-cert-file", "max-wals"}},
		{"what is so anyway", []string{"--data-dir=/d", "--wal-dir=/d/member/wal", "--socket-reuse-port"}, nil, []string{"wal-dir"}},
		{"gates", []string{"--feature-gates=PriorityRequest=true,FastLeaseKeepAlive=true", "--feature-gates=LeaseCheckpoint=true"}, nil, []string{"feature-gates=LeaseCheckpoint", "feature-gates=PriorityRequest"}},
	} {
		c, err := parse(tt.args, tt.environ)
		if err != nil || !slices.Equal(c.Idle, tt.idle) {
			t.Errorf("%s: %v, without effect %q, want %q", tt.what, err, c.Idle, tt.idle)
		}
	}
	for what, source := range map[string][2][]string{
		"flag":           {{"--feature-gates=InitialCorruptCheck=true", "--watch-progress-notify-interval=5s"}},
		"one dash":       {{"-feature-gates", "InitialCorruptCheck=true", "-watch-progress-notify-interval", "5s"}},
		"older flag":     {{"--experimental-initial-corrupt-check", "--experimental-watch-progress-notify-interval=5s"}},
		"older variable": {nil, {"ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=True", "ETCD_FEATURE_GATES=PriorityRequest=true", "ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL=5s"}},
		"both":           {nil, {"ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=True", "ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL=5s", "ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL=9s"}},
		"file":           {file("experimental-initial-corrupt-check: true\nfeature-gates: PriorityRequest=true\nexperimental-watch-progress-notify-interval: 5000000000\n")},
	} {
		c, err := parse(source[0], source[1])
		if err != nil || !c.Server.Cluster.InitialCorruptCheck || c.Server.WatchProgressNotifyInterval != 5*time.Second {
			t.Errorf("%s: %v, %+v", what, err, c)
		}
	}
	for _, source := range [][2][]string{{{"--wal-dir=/w"}}, {nil, {"ETCD_WAL_DIR=/w"}}, {file("wal-dir: /w\n")}} {
		c, err := parse(append([]string{"--data-dir=/d"}, source[0]...), source[1])
		if err != nil || c.Server.Cluster.WALDir != "/w" || len(c.Idle) > 0 {
			t.Errorf("a directory for the log: %v, %+v", err, c)
		}
	}
	c, err := parse(file("listen-client-urls: https://127.0.0.1:1\nclient-transport-security:\n  cert-file: a\n  key-file: b\n  trusted-ca-file: c\n  client-cert-auth: true\n  allowed-hostname: [d, e]\n"), nil)
	if tls := c.Server.TLS; err != nil || tls.CertFile != "a" || tls.KeyFile != "b" || tls.TrustedCAFile != "c" || !tls.ClientCertAuth || !slices.Equal(tls.AllowedHostnames, []string{"d", "e"}) {
		t.Errorf("a section: %v, %+v", err, tls)
	}
}

// Each of etcd's flags is read from its ETCD_* variable, and keelson's own flags are not.
func TestEveryFlagIsEtcdsOrOwn(t *testing.T) {
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	New().AddFlags(fs)
	c := New()
	all := pflag.NewFlagSet("", pflag.ContinueOnError)
	c.AddFlags(all)
	if err := c.Read(all, []string{"ETCD_DRAIN_TIMEOUT=7s"}); err != nil || all.Changed("drain-timeout") || len(c.Warnings) != 1 {
		t.Errorf("ETCD_DRAIN_TIMEOUT must only cause a warning: %v, %q", err, c.Warnings)
	}
	for _, name := range strings.Fields(helpNames) {
		if fs.Lookup(name) == nil || name == "config-file" {
			continue
		}
		value := map[string]string{"string": "x", "list": "x,y", "int64": "7", "uint": "7", "uint32": "7", "uint64": "7", "ms": "7", "duration": "7s", "bool": "true", "metrics": "extensive", "int": "7", "gates": "PriorityRequest=true"}[fs.Lookup(name).Value.Type()]
		c := New()
		own := pflag.NewFlagSet("", pflag.ContinueOnError)
		c.AddFlags(own)
		_ = c.Load(own, []string{EtcdEnvPrefix + envSuffix(name) + "=" + value}) // "x" is no good for most, but it must arrive
		if got := own.Lookup(name).Value.String(); got != value {
			t.Errorf("--%s from etcd's variable: %q, want %q", name, got, value)
		}
	}
}
