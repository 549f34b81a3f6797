package config

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/units"
)

// treatment says how keelson treats a flag of etcd's.
type treatment int

const (
	obeyed  treatment = iota // it is a flag of keelson's
	idle                     // it is accepted, and means nothing here; why says why
	refused                  // any value but etcd's default is an error; why says what to do
)

// etcdFlag is a flag of etcd's. The zero value of everything but name is that of one
// which keelson has, too.
type etcdFlag struct {
	name string
	treatment
	takes string // the type of its values, as pflag calls it
	usual string // etcd's default, which needs no word
	why   string
	older bool // etcd 3.7 does not have it any more
}

// Why flags that come in groups have no effect, or are refused.
const (
	ownRaft     = "keelson uses fixed values for this"
	noDiscovery = "the node would begin a cluster of its own: name the nodes with --initial-cluster, or use --discovery-srv"
	noClient    = "only used with a discovery service"
	ownBatches  = "waiting requests are committed together, without a delay"
	ownSteps    = "compaction works in small steps with a time budget"
	noProxy     = "keelson is not a proxy: point clients directly at the server"
)

// etcdFlags has a row for each flag of etcd 3.7, in the order of its help, and those
// of older ones that installations still set.
var etcdFlags = []etcdFlag{
	{name: "name"},
	{name: "data-dir"},
	{name: walDirFlag},
	{name: "snapshot-count"},
	{name: "heartbeat-interval"},
	{name: "election-timeout"},
	{name: "initial-election-tick-advance", treatment: idle, takes: "bool", usual: "true", why: ownRaft},
	{name: "listen-peer-urls"},
	{name: "listen-client-urls"},
	{name: "max-snapshots", treatment: idle, takes: "uint", usual: "5", why: "keelson keeps no snapshot files"},
	{name: "max-wals", treatment: idle, takes: "uint", usual: "5", why: "the size of the log is always limited"},
	{name: "memory-mlock", treatment: idle, takes: "bool", usual: "false", why: "keelson does not lock memory: to prevent swapping, turn swap off"},
	{name: "quota-backend-bytes"},
	{name: "backend-bbolt-freelist-type", treatment: idle, takes: "string", usual: "map", why: "keelson has no bbolt file"},
	{name: "backend-batch-interval", treatment: idle, takes: "duration", usual: "0s", why: ownBatches},
	{name: "backend-batch-limit", treatment: idle, takes: "int", usual: "0", why: ownBatches},
	{name: "max-txn-ops"},
	{name: "max-request-bytes"},
	{name: "max-concurrent-streams"},
	{name: "grpc-keepalive-min-time"},
	{name: "grpc-keepalive-interval"},
	{name: "grpc-keepalive-timeout"},
	{name: "socket-reuse-port"},
	{name: "socket-reuse-address", treatment: idle, takes: "bool", usual: "false", why: "listeners always have SO_REUSEADDR"},
	{name: "enable-grpc-gateway"},
	{name: "raft-read-timeout", treatment: idle, takes: "duration", usual: "5s", why: ownRaft},
	{name: "raft-write-timeout", treatment: idle, takes: "duration", usual: "5s", why: ownRaft},
	{name: gatesFlag},

	{name: "initial-advertise-peer-urls"},
	{name: "initial-cluster"},
	{name: "initial-cluster-state"},
	{name: "initial-cluster-token"},
	{name: "advertise-client-urls"},
	{name: "discovery-token", treatment: refused, takes: "string", why: noDiscovery},
	{name: "discovery-endpoints", treatment: refused, takes: "string", why: noDiscovery},
	{name: "discovery-dial-timeout", treatment: idle, takes: "duration", usual: "2s", why: noClient},
	{name: "discovery-request-timeout", treatment: idle, takes: "duration", usual: "5s", why: noClient},
	{name: "discovery-keepalive-time", treatment: idle, takes: "duration", usual: "2s", why: noClient},
	{name: "discovery-keepalive-timeout", treatment: idle, takes: "duration", usual: "6s", why: noClient},
	{name: "discovery-insecure-transport", treatment: idle, takes: "bool", usual: "true", why: noClient},
	{name: "discovery-insecure-skip-tls-verify", treatment: idle, takes: "bool", usual: "false", why: noClient},
	{name: "discovery-cert", treatment: idle, takes: "string", why: noClient},
	{name: "discovery-key", treatment: idle, takes: "string", why: noClient},
	{name: "discovery-cacert", treatment: idle, takes: "string", why: noClient},
	{name: "discovery-user", treatment: idle, takes: "string", why: noClient},
	{name: "discovery-password", treatment: idle, takes: "string", why: noClient},
	{name: "discovery-fallback", treatment: idle, takes: "string", usual: "exit", why: noClient},
	{name: "discovery-srv"},
	{name: "discovery-srv-name"},
	{name: "strict-reconfig-check"},
	{name: "pre-vote", treatment: idle, takes: "bool", usual: "true", why: "nodes always use pre-vote"},
	{name: "auto-compaction-retention"},
	{name: "auto-compaction-mode"},
	{name: "v2-deprecation", treatment: idle, takes: "string", usual: "write-only-drop-data", why: "etcd ignores it, too"},

	{name: "cert-file"},
	{name: "key-file"},
	{name: "client-cert-auth"},
	{name: "client-cert-file", treatment: idle, takes: "string", why: "the server makes no connections as a client of its own"},
	{name: "client-key-file", treatment: idle, takes: "string", why: "the server makes no connections as a client of its own"},
	{name: "client-crl-file"},
	{name: "client-cert-allowed-hostname"},
	{name: "trusted-ca-file"},
	{name: "auto-tls"},
	{name: "peer-cert-file"},
	{name: "peer-key-file"},
	{name: "peer-client-cert-auth"},
	{name: "peer-client-cert-file", treatment: refused, takes: "string", why: "a node uses one certificate as server and client: --peer-cert-file"},
	{name: "peer-client-key-file", treatment: refused, takes: "string", why: "a node uses one certificate as server and client: --peer-cert-file"},
	{name: "peer-trusted-ca-file"},
	{name: "peer-cert-allowed-cn"},
	{name: "peer-cert-allowed-hostname"},
	{name: "peer-auto-tls"},
	{name: "self-signed-cert-validity"},
	{name: "peer-crl-file"},
	{name: "peer-skip-client-san-verification", treatment: idle, takes: "bool", usual: "false", why: "keelson never checks a peer's source address; while users are enabled, its certificate must be valid for a member's peer URL"},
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

	{name: "logger", treatment: idle, takes: "string", usual: "zap", why: "keelson has one logger: use --log-level, --log-format and --log-outputs"},
	{name: "log-outputs"},
	{name: "log-level"},
	{name: "log-format"},
	{name: "enable-log-rotation", treatment: refused, takes: "bool", usual: "false", why: "the log file would fill the disk: let journald, the container runtime or logrotate do it (SIGHUP reopens the files of --log-outputs)"},
	{name: "log-rotation-config-json", treatment: idle, takes: "string", usual: `{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}`, why: "keelson does not rotate log files"},
	{name: "warning-unary-request-duration"},

	{name: "enable-distributed-tracing"},
	{name: "distributed-tracing-address"},
	{name: "distributed-tracing-service-name"},
	{name: "distributed-tracing-instance-id"},
	{name: "distributed-tracing-sampling-rate"},

	{name: "corrupt-check-time"},
	{name: "compact-hash-check-time", treatment: idle, takes: "duration", usual: "1m0s", why: "keelson verifies each record's checksum when it reads the record; --corrupt-check-time compares the nodes"},
	{name: "compaction-batch-limit", treatment: idle, takes: "int", usual: "1000", why: ownSteps},
	{name: "watch-progress-notify-interval"},
	{name: "warning-apply-duration", treatment: idle, takes: "duration", usual: "100ms", why: "use --warning-unary-request-duration, which covers the whole request"},
	{name: "bootstrap-defrag-threshold-megabytes", treatment: idle, takes: "uint", usual: "0", why: "compaction frees space while the server runs"},
	{name: "max-learners", treatment: idle, takes: "int", usual: "1", why: "a cluster can have one learner at a time"},
	{name: "compaction-sleep-interval", treatment: idle, takes: "duration", usual: "10ms", why: ownSteps},
	{name: "downgrade-check-time", treatment: idle, takes: "duration", usual: "5s", why: "keelson does not support downgrades"},
	{name: "snapshot-catchup-entries", treatment: idle, takes: "uint64", usual: "5000", why: ownRaft},

	{name: "unsafe-no-fsync", treatment: idle, takes: "bool", usual: "false", why: "every acknowledged write is on disk"},
	{name: "force-new-cluster"},
	{name: "config-file"},

	{name: "discovery", older: true, treatment: refused, takes: "string", why: noDiscovery},
	{name: "discovery-proxy", older: true, treatment: idle, takes: "string", why: noClient},
	{name: "enable-v2", older: true, treatment: idle, takes: "bool", usual: "false", why: "there is no v2 API, as in etcd since 3.6"},
	{name: "enable-v2v3", older: true, treatment: idle, takes: "string", why: "there is no v2 API, as in etcd since 3.6"},
	{name: "proxy", older: true, treatment: refused, takes: "string", usual: "off", why: noProxy},
	{name: "proxy-failure-wait", older: true, treatment: idle, takes: "uint", usual: "5000", why: noProxy},
	{name: "proxy-refresh-interval", older: true, treatment: idle, takes: "uint", usual: "30000", why: noProxy},
	{name: "proxy-dial-timeout", older: true, treatment: idle, takes: "uint", usual: "1000", why: noProxy},
	{name: "proxy-write-timeout", older: true, treatment: idle, takes: "uint", usual: "5000", why: noProxy},
	{name: "proxy-read-timeout", older: true, treatment: idle, takes: "uint", usual: "0", why: noProxy},
	{name: "debug", older: true, treatment: idle, takes: "bool", usual: "false", why: "use --log-level=debug"},
	{name: "log-output", older: true, treatment: idle, takes: "string", usual: "default", why: "use --log-outputs"},
	{name: "log-package-levels", older: true, treatment: idle, takes: "string", why: "use --log-level"},
	{name: "wait-cluster-ready-timeout", older: true, treatment: idle, takes: "duration", usual: "5s", why: "a node serves requests that need no leader at once"},
}

// isEtcdFlag reports whether etcd has the flag. Only those are read from ETCD_* variables.
func isEtcdFlag(name string) bool {
	return slices.ContainsFunc(etcdFlags, func(f etcdFlag) bool { return f.name == name })
}

// othersFlags are the flags of etcd that no field of Config stands for. The help does
// not list them.
func othersFlags() *pflag.FlagSet {
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	for _, f := range etcdFlags {
		if f.treatment == obeyed {
			continue
		}
		fs.Var(&otherValue{text: f.usual, takes: f.takes}, f.name, f.why)
		if f.takes == "bool" {
			fs.Lookup(f.name).NoOptDefVal = "true"
		}
		fs.Lookup(f.name).Hidden = true
	}
	units.AllowInFlags(fs)
	return fs
}

// otherValue is the value of a flag that is only accepted. It must be one that etcd
// takes: what is misspelt was meant otherwise.
type otherValue struct{ text, takes string }

func (v *otherValue) Set(text string) (err error) {
	switch v.takes {
	case "bool":
		var on bool
		on, err = strconv.ParseBool(text)
		text = strconv.FormatBool(on)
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

func (v *otherValue) Type() string   { return v.takes }
func (v *otherValue) String() string { return v.text }

// applyEtcd returns an error for each flag of etcd's that keelson refuses, puts the
// names of those without effect into c.Idle, and applies the feature gates.
func (c *Config) applyEtcd() error {
	var wrong []string
	c.others.VisitAll(func(f *pflag.Flag) {
		row := etcdFlags[slices.IndexFunc(etcdFlags, func(row etcdFlag) bool { return row.name == f.Name })]
		switch value := f.Value.String(); {
		case !f.Changed || value == row.usual || value == "":
		case row.treatment == refused && !c.sameHere(f.Name, value):
			wrong = append(wrong, fmt.Sprintf("%s is not supported: %s", cmp.Or(c.said[f.Name], "--"+f.Name), row.why))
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

// sameHere reports whether a setting that is refused otherwise asks for what keelson does.
func (c *Config) sameHere(flag, value string) bool {
	peer := &c.Server.Cluster.PeerTLS
	return flag == "peer-client-cert-file" && value == peer.CertFile || flag == "peer-client-key-file" && value == peer.KeyFile
}

const walDirFlag = "wal-dir"

// walBelow ignores a --wal-dir in the data directory, where the Raft log is anyway.
func (c *Config) walBelow() error {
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

// gateFlags are the flags by which etcd 3.5 had what are feature gates since.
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
		on, err := strconv.ParseBool(strings.TrimSpace(value))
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

// modern returns the flag that an older or experimental flag of etcd's has become, and
// the value as that takes it. Others stay as they are.
func modern(name, value string, fs *pflag.FlagSet) (string, string) {
	if gate, ok := gateFlags[name]; ok {
		return gatesFlag, gate + "=" + value
	}
	if plain, ok := strings.CutPrefix(name, "experimental-"); ok && isEtcdFlag(plain) && fs.Lookup(plain) != nil {
		return plain, value
	}
	return name, value
}

// Args returns the command line of a server as the flags in fs take it: etcd's may have
// one dash, and some have had other names. What comes after the first word that is no
// flag belongs to a command.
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
		name, value := modern(old, value, fs)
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
