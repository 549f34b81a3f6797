package config

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
)

// support says how keelson treats one of etcd's flags.
type support int

const (
	supported support = iota // keelson has the flag
	ignored                  // accepted without effect; reason says why
	rejected                 // any value but etcd's default is an error; reason says what to do
)

// etcdFlag describes one of etcd's flags. A supported flag needs only its name.
type etcdFlag struct {
	name string
	support
	kind     string // the type of its values, as pflag calls it
	defValue string // etcd's default, which is always accepted
	reason   string
	removed  bool // not in etcd 3.7
}

// Reasons that several ignored or rejected flags share.
const (
	fixedValue            = "keelson uses a fixed value for this setting"
	noDiscovery           = "keelson cannot use a discovery service: list the nodes in --initial-cluster, or use --discovery-srv"
	discoveryOnly         = "only used with a discovery service"
	noBatchDelay          = "waiting requests are committed together, without a delay"
	incrementalCompaction = "keelson compacts in small, time-limited steps"
	noProxy               = "keelson is not a proxy: point clients directly at the server"
)

// etcdFlags lists the flags of etcd 3.7 in the order of its help, followed by removed flags
// that installations still set.
var etcdFlags = []etcdFlag{
	{name: "name"},
	{name: "data-dir"},
	{name: walDirFlag},
	{name: "snapshot-count"},
	{name: "heartbeat-interval"},
	{name: "election-timeout"},
	{name: "initial-election-tick-advance", support: ignored, kind: "bool", defValue: "true", reason: fixedValue},
	{name: "listen-peer-urls"},
	{name: "listen-client-urls"},
	{name: "max-snapshots", support: ignored, kind: "uint", defValue: "5", reason: "keelson keeps no Raft snapshot files"},
	{name: "max-wals", support: ignored, kind: "uint", defValue: "5", reason: "keelson limits the size of the Raft log by itself"},
	{name: "memory-mlock", support: ignored, kind: "bool", defValue: "false", reason: "keelson does not lock memory: to prevent swapping, turn swap off"},
	{name: "quota-backend-bytes"},
	{name: "backend-bbolt-freelist-type", support: ignored, kind: "string", defValue: "map", reason: "keelson has no bbolt file"},
	{name: "backend-batch-interval", support: ignored, kind: "duration", defValue: "0s", reason: noBatchDelay},
	{name: "backend-batch-limit", support: ignored, kind: "int", defValue: "0", reason: noBatchDelay},
	{name: "max-txn-ops"},
	{name: "max-request-bytes"},
	{name: "max-concurrent-streams"},
	{name: "grpc-keepalive-min-time"},
	{name: "grpc-keepalive-interval"},
	{name: "grpc-keepalive-timeout"},
	{name: "socket-reuse-port"},
	{name: "socket-reuse-address", support: ignored, kind: "bool", defValue: "false", reason: "listeners always have SO_REUSEADDR"},
	{name: "enable-grpc-gateway"},
	{name: "raft-read-timeout", support: ignored, kind: "duration", defValue: "5s", reason: fixedValue},
	{name: "raft-write-timeout", support: ignored, kind: "duration", defValue: "5s", reason: fixedValue},
	{name: gatesFlag},

	{name: "initial-advertise-peer-urls"},
	{name: "initial-cluster"},
	{name: "initial-cluster-state"},
	{name: "initial-cluster-token"},
	{name: "advertise-client-urls"},
	{name: "discovery-token", support: rejected, kind: "string", reason: noDiscovery},
	{name: "discovery-endpoints", support: rejected, kind: "string", reason: noDiscovery},
	{name: "discovery-dial-timeout", support: ignored, kind: "duration", defValue: "2s", reason: discoveryOnly},
	{name: "discovery-request-timeout", support: ignored, kind: "duration", defValue: "5s", reason: discoveryOnly},
	{name: "discovery-keepalive-time", support: ignored, kind: "duration", defValue: "2s", reason: discoveryOnly},
	{name: "discovery-keepalive-timeout", support: ignored, kind: "duration", defValue: "6s", reason: discoveryOnly},
	{name: "discovery-insecure-transport", support: ignored, kind: "bool", defValue: "true", reason: discoveryOnly},
	{name: "discovery-insecure-skip-tls-verify", support: ignored, kind: "bool", defValue: "false", reason: discoveryOnly},
	{name: "discovery-cert", support: ignored, kind: "string", reason: discoveryOnly},
	{name: "discovery-key", support: ignored, kind: "string", reason: discoveryOnly},
	{name: "discovery-cacert", support: ignored, kind: "string", reason: discoveryOnly},
	{name: "discovery-user", support: ignored, kind: "string", reason: discoveryOnly},
	{name: "discovery-password", support: ignored, kind: "string", reason: discoveryOnly},
	{name: "discovery-fallback", support: ignored, kind: "string", defValue: "exit", reason: discoveryOnly},
	{name: "discovery-srv"},
	{name: "discovery-srv-name"},
	{name: "strict-reconfig-check"},
	{name: "pre-vote", support: ignored, kind: "bool", defValue: "true", reason: "nodes always use pre-vote"},
	{name: "auto-compaction-retention"},
	{name: "auto-compaction-mode"},
	{name: "v2-deprecation", support: ignored, kind: "string", defValue: "write-only-drop-data", reason: "etcd also ignores this setting"},

	{name: "cert-file"},
	{name: "key-file"},
	{name: "client-cert-auth"},
	{name: "client-cert-file", support: ignored, kind: "string", reason: "the server never connects to its own client URLs"},
	{name: "client-key-file", support: ignored, kind: "string", reason: "the server never connects to its own client URLs"},
	{name: "client-crl-file"},
	{name: "client-cert-allowed-hostname"},
	{name: "trusted-ca-file"},
	{name: "auto-tls"},
	{name: "peer-cert-file"},
	{name: "peer-key-file"},
	{name: "peer-client-cert-auth"},
	{name: "peer-client-cert-file", support: rejected, kind: "string", reason: "a node uses --peer-cert-file for both incoming and outgoing connections"},
	{name: "peer-client-key-file", support: rejected, kind: "string", reason: "a node uses --peer-cert-file for both incoming and outgoing connections"},
	{name: "peer-trusted-ca-file"},
	{name: "peer-cert-allowed-cn"},
	{name: "peer-cert-allowed-hostname"},
	{name: "peer-auto-tls"},
	{name: "self-signed-cert-validity"},
	{name: "peer-crl-file"},
	{name: "peer-skip-client-san-verification", support: ignored, kind: "bool", defValue: "false", reason: "keelson never checks a peer's source address; however, if authentication is on, the peer's certificate must be valid for a member's peer URL"},
	{name: "cipher-suites"},
	{name: "cors"},
	{name: "host-whitelist"},
	{name: "tls-min-version"},
	{name: "tls-max-version"},

	{name: "auth-token"},
	{name: "bcrypt-cost"},
	{name: "auth-token-ttl"},

	{name: "enable-pprof"},
	{name: "metrics"},
	{name: "listen-metrics-urls"},
	{name: "listen-client-http-urls"},

	{name: "logger", support: ignored, kind: "string", defValue: "zap", reason: "keelson has one logger: use --log-level, --log-format and --log-outputs"},
	{name: "log-outputs"},
	{name: "log-level"},
	{name: "log-format"},
	{name: "enable-log-rotation", support: rejected, kind: "bool", defValue: "false", reason: "keelson does not rotate logs: use journald, the container runtime or logrotate (SIGHUP reopens the --log-outputs files)"},
	{name: "log-rotation-config-json", support: ignored, kind: "string", defValue: `{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}`, reason: "keelson does not rotate log files"},
	{name: "warning-unary-request-duration"},

	{name: "enable-distributed-tracing"},
	{name: "distributed-tracing-address"},
	{name: "distributed-tracing-service-name"},
	{name: "distributed-tracing-instance-id"},
	{name: "distributed-tracing-sampling-rate"},

	{name: "corrupt-check-time"},
	{name: "compact-hash-check-time", support: ignored, kind: "duration", defValue: "1m0s", reason: "keelson verifies a record's checksum whenever it reads the record; to compare the data of all nodes, set --corrupt-check-time"},
	{name: "compaction-batch-limit", support: ignored, kind: "int", defValue: "1000", reason: incrementalCompaction},
	{name: "watch-progress-notify-interval"},
	{name: "warning-apply-duration", support: ignored, kind: "duration", defValue: "100ms", reason: "use --warning-unary-request-duration, which covers the whole request"},
	{name: "bootstrap-defrag-threshold-megabytes", support: ignored, kind: "uint", defValue: "0", reason: "compaction frees space while the server runs"},
	{name: "max-learners", support: ignored, kind: "int", defValue: "1", reason: "a cluster can have one learner at a time"},
	{name: "compaction-sleep-interval", support: ignored, kind: "duration", defValue: "10ms", reason: incrementalCompaction},
	{name: "downgrade-check-time", support: ignored, kind: "duration", defValue: "5s", reason: "a rollback does not use etcd's downgrade API"},
	{name: "snapshot-catchup-entries", support: ignored, kind: "uint64", defValue: "5000", reason: fixedValue},

	{name: "unsafe-no-fsync", support: ignored, kind: "bool", defValue: "false", reason: "only --lazy-sync defers syncs, and only for lease renewals and Events"},
	{name: "force-new-cluster"},
	{name: "config-file"},

	{name: "discovery", removed: true, support: rejected, kind: "string", reason: noDiscovery},
	{name: "discovery-proxy", removed: true, support: ignored, kind: "string", reason: discoveryOnly},
	{name: "enable-v2", removed: true, support: ignored, kind: "bool", defValue: "false", reason: "like etcd 3.6 and later, keelson has no v2 API"},
	{name: "enable-v2v3", removed: true, support: ignored, kind: "string", reason: "like etcd 3.6 and later, keelson has no v2 API"},
	{name: "proxy", removed: true, support: rejected, kind: "string", defValue: "off", reason: noProxy},
	{name: "proxy-failure-wait", removed: true, support: ignored, kind: "uint", defValue: "5000", reason: noProxy},
	{name: "proxy-refresh-interval", removed: true, support: ignored, kind: "uint", defValue: "30000", reason: noProxy},
	{name: "proxy-dial-timeout", removed: true, support: ignored, kind: "uint", defValue: "1000", reason: noProxy},
	{name: "proxy-write-timeout", removed: true, support: ignored, kind: "uint", defValue: "5000", reason: noProxy},
	{name: "proxy-read-timeout", removed: true, support: ignored, kind: "uint", defValue: "0", reason: noProxy},
	{name: "debug", removed: true, support: ignored, kind: "bool", defValue: "false", reason: "use --log-level=debug"},
	{name: "log-output", removed: true, support: ignored, kind: listType, defValue: "default", reason: "use --log-outputs"},
	{name: "log-package-levels", removed: true, support: ignored, kind: "string", reason: "use --log-level"},
	{name: "wait-cluster-ready-timeout", removed: true, support: ignored, kind: "duration", defValue: "5s", reason: "a node starts serving without waiting for the cluster; only requests that need a leader depend on the other nodes"},
}

// isEtcdFlag reports whether etcd has the flag. Only those are read from ETCD_* variables.
func isEtcdFlag(name string) bool {
	return slices.ContainsFunc(etcdFlags, func(f etcdFlag) bool { return f.name == name })
}

// compatFlags returns the ignored and rejected flags of etcd, which the help does not list.
func compatFlags() *pflag.FlagSet {
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	for _, f := range etcdFlags {
		if f.support == supported {
			continue
		}
		fs.Var(&compatValue{text: f.defValue, kind: f.kind}, f.name, f.reason)
		if f.kind == "bool" {
			fs.Lookup(f.name).NoOptDefVal = "true"
		}
		fs.Lookup(f.name).Hidden = true
	}
	allowSpellings(fs)
	return fs
}

// compatValue is the value of such a flag. It is validated as in etcd, to catch typos.
type compatValue struct{ text, kind string }

func (v *compatValue) Set(text string) (err error) {
	switch v.kind {
	case "int":
		_, err = strconv.Atoi(text)
	case "uint", "uint64":
		_, err = strconv.ParseUint(text, 10, 64)
	}
	if err == nil {
		v.text = text
	}
	return err
}

func (v *compatValue) Type() string   { return v.kind }
func (v *compatValue) String() string { return v.text }

// applyEtcd reports rejected flags, records ignored ones in c.Idle, and applies the feature
// gates.
func (c *Config) applyEtcd() error {
	var wrong []string
	c.compat.VisitAll(func(f *pflag.Flag) {
		row := etcdFlags[slices.IndexFunc(etcdFlags, func(row etcdFlag) bool { return row.name == f.Name })]
		switch value := f.Value.String(); {
		case !f.Changed || value == row.defValue || value == "":
		case row.support == rejected && !c.isRedundant(f.Name, value):
			wrong = append(wrong, fmt.Sprintf("%s is not supported: %s", c.label(f.Name), row.reason))
		default:
			c.Idle = append(c.Idle, f.Name)
		}
	})
	for name, on := range c.gates {
		if name == initialCorruptCheck {
			c.Server.Cluster.InitialCorruptCheck = on
		} else if on != gates[name] {
			c.Idle = append(c.Idle, gatesFlag+"="+name)
		}
	}
	slices.Sort(c.Idle)
	if len(wrong) > 0 {
		return usageLines(wrong)
	}
	return nil
}

// isRedundant reports whether a rejected flag only asks for what keelson does anyway.
func (c *Config) isRedundant(flag, value string) bool {
	peer := &c.Server.Cluster.PeerTLS
	return flag == "peer-client-cert-file" && value == peer.CertFile || flag == "peer-client-key-file" && value == peer.KeyFile
}

const walDirFlag = "wal-dir"

// ignoreNestedWALDir ignores a --wal-dir in the data directory, where the Raft log is anyway.
func (c *Config) ignoreNestedWALDir() error {
	if c.Server.DataDir == "" || c.Server.Cluster.WALDir == "" {
		return nil
	}
	data, err := filepath.Abs(c.Server.DataDir)
	if err != nil {
		return err
	}
	dir, err := filepath.Abs(c.Server.Cluster.WALDir)
	if err != nil {
		return err
	}
	if below, err := filepath.Rel(data, dir); err == nil && filepath.IsLocal(below) {
		c.Server.Cluster.WALDir, c.Idle = "", append(c.Idle, walDirFlag)
	}
	return nil
}

// gates are etcd's feature gates, with their defaults.
var gates = map[string]bool{
	"AllAlpha": false, "AllBeta": false,
	"CompactHashCheck": false, "FastLeaseKeepAlive": true, initialCorruptCheck: false, "LeaseCheckpoint": false,
	"LeaseCheckpointPersist": false, "PriorityRequest": false, "SetMemberLocalAddr": false,
	"StopGRPCServiceOnDefrag": false, "TxnModeWriteWithSharedBuffer": true,
}

const (
	gatesFlag           = "feature-gates"
	initialCorruptCheck = "InitialCorruptCheck"
)

// gateFlags maps flags of etcd 3.5 to the feature gates that replaced them.
var gateFlags = map[string]string{
	"experimental-compact-hash-check-enabled":        "CompactHashCheck",
	"experimental-enable-lease-checkpoint":           "LeaseCheckpoint",
	"experimental-enable-lease-checkpoint-persist":   "LeaseCheckpointPersist",
	"experimental-initial-corrupt-check":             initialCorruptCheck,
	"experimental-set-member-localaddr":              "SetMemberLocalAddr",
	"experimental-stop-grpc-service-on-defrag":       "StopGRPCServiceOnDefrag",
	"experimental-txn-mode-write-with-shared-buffer": "TxnModeWriteWithSharedBuffer",
}

// gatesValue is the flag --feature-gates. Later values add to earlier ones.
type gatesValue map[string]bool

func (g gatesValue) Set(text string) error {
	for _, part := range strings.Split(text, ",") {
		if part = strings.TrimSpace(part); part == "" {
			continue
		}
		name, value, _ := strings.Cut(part, "=")
		name = strings.TrimSpace(name)
		if _, known := gates[name]; !known {
			return fmt.Errorf("etcd has no feature gate %q", name)
		}
		on, err := parseBool(value)
		if err != nil {
			return errors.New("write Name=true or Name=false, with commas")
		}
		g[name] = on
	}
	return nil
}

func (g gatesValue) Type() string { return "gates" }

func (g gatesValue) String() string {
	var all []string
	for name, on := range g {
		all = append(all, name+"="+strconv.FormatBool(on))
	}
	slices.Sort(all)
	return strings.Join(all, ",")
}

// currentFlag translates a deprecated or experimental etcd flag and its value to the current
// form. It returns other flags unchanged.
func currentFlag(name, value string, fs *pflag.FlagSet) (string, string) {
	if gate, ok := gateFlags[name]; ok {
		return gatesFlag, gate + "=" + value
	}
	if plain, ok := strings.CutPrefix(name, "experimental-"); ok && isEtcdFlag(plain) && fs.Lookup(plain) != nil {
		return plain, value
	}
	return name, value
}

// Args rewrites a server's command line for fs: etcd accepts flags with one dash, and some
// have been renamed. Everything from the first non-flag argument on belongs to a subcommand
// and is left alone.
func Args(args []string, fs *pflag.FlagSet) []string {
	all := make([]string, 0, len(args))
	for i := 0; i < len(args); i++ {
		typed, dashed := strings.CutPrefix(args[i], "-")
		old, value, assigned := strings.Cut(strings.TrimPrefix(typed, "-"), "=")
		if !dashed || old == "" {
			return append(all, args[i:]...)
		}
		if _, gate := gateFlags[old]; gate && !assigned { // it was a switch
			value, assigned = "true", true
		}
		name, value := currentFlag(old, value, fs)
		flag := fs.Lookup(name)
		switch {
		case len(name) == 1 || flag == nil && name != "help":
			all = append(all, args[i])
		case assigned:
			all = append(all, "--"+name+"="+value)
		default:
			all = append(all, "--"+name)
			if flag != nil && flag.NoOptDefVal == "" && i+1 < len(args) {
				i++
				all = append(all, args[i])
			}
		}
	}
	return all
}
