package kinemode

import (
	"errors"
	"flag"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/migrate/takeover"
	"github.com/keelson-io/keelson/internal/net/endpoint"
)

// idleFlags tune mechanisms that keelson does not have. Their values are not checked.
var idleFlags = []string{
	"compact-batch-size", "compact-interval-jitter", "compact-min-retain", "compact-timeout",
	"datastore-connection-max-idle-time", "datastore-connection-max-lifetime", "datastore-max-idle-connections", "datastore-poll-interval",
	"emulated-etcd-version", "poll-batch-size", "slow-sql-threshold", "slow-sql-warning-threshold",
}

// noHealthKey is a hidden switch of kine. keelson never creates that key.
const noHealthKey = "disable-health-key"

// t4Flags configure kine's t4 driver, and are refused. Their AWS_* variables are not: they are
// often set for other reasons.
var t4Flags = []string{
	"peer-advertise-address", "peer-bind-address", "s3-access-key", "s3-bucket", "s3-ca-bundle", "s3-endpoint", "s3-folder",
	"s3-profile", "s3-region", "s3-secret-key", "s3-session-token",
}

// ownedVariables would point keelson at other data than the endpoint's, or replicate it.
var ownedVariables = []string{
	"DATASTORE", "DATA_DIR", "CONFIG_FILE", "IMPORT_ETCD",
	"INITIAL_CLUSTER", "LISTEN_PEER_URLS", "INITIAL_ADVERTISE_PEER_URLS", "DISCOVERY_SRV",
}

// settings are the values of kine's flags.
type settings struct {
	endpoint, listen, metrics, logFormat string
	database                             takeover.Options
	certFile, keyFile, trustedCAFile     string
	notifyInterval, compactInterval      time.Duration
	profiling, plainMetrics              bool
	debug, version, plaintext            bool

	idle []string          // the idleFlags that were given
	own  map[string]string // the values of keelson's own flags, by name
}

// flags returns the flags that keelson obeys. Like kine, it uses Go's flag syntax.
func (s *settings) flags() *flag.FlagSet {
	f := flag.NewFlagSet(Name, flag.ContinueOnError)
	f.SetOutput(io.Discard)
	f.StringVar(&s.endpoint, "endpoint", "", "`URL` of the database: sqlite://, postgres://, mysql:// or memory:// (default sqlite://db/state.db)")
	f.StringVar(&s.listen, "listen-address", "", "`address` for clients: host:port or unix://path (required)")
	f.StringVar(&s.database.CAFile, "ca-file", "", "CA `file` of the database")
	f.StringVar(&s.database.CertFile, "cert-file", "", "certificate `file` to present to the database")
	f.StringVar(&s.database.KeyFile, "key-file", "", "key `file` of that certificate")
	f.BoolVar(&s.database.SkipVerify, "skip-verify", false, "do not verify the certificate of MySQL")
	f.BoolVar(&s.plaintext, "allow-plaintext", false, "accept a database on another machine that offers no TLS, if you cannot say so in its URL")
	f.IntVar(&s.database.MaxConnections, "datastore-max-open-connections", 0, "`number` of pooled connections to the database, if lower than 8")
	f.StringVar(&s.certFile, "server-cert-file", "", "certificate `file` to present to clients")
	f.StringVar(&s.keyFile, "server-key-file", "", "key `file` of that certificate")
	f.StringVar(&s.trustedCAFile, "trusted-ca-file", "", "CA `file`: clients must present a certificate signed by this CA")
	f.StringVar(&s.metrics, "metrics-bind-address", "0", "`address` for metrics, such as :8080; 0 disables them")
	f.BoolVar(&s.profiling, "metrics-enable-profiling", false, "serve /debug/pprof/ on both addresses")
	f.BoolVar(&s.plainMetrics, "metrics-ignore-tls-config", false, "serve metrics without TLS")
	f.DurationVar(&s.notifyInterval, "watch-progress-notify-interval", 5*time.Second, "`time` between the progress notifications of an idle watch")
	f.DurationVar(&s.compactInterval, "compact-interval", 0, "compact history that is older than this `time` (default: left to kube-apiserver)")
	f.StringVar(&s.logFormat, "log-format", "plain", "`format`: plain or json")
	f.BoolVar(&s.debug, "debug", false, "log at debug level")
	return f
}

var help = `Run as a replacement for kine, with kine's flags. A keelson binary named kine does the same.
Unlike kine, it opens no port that you do not name.
The first start takes over kine's data, and any kine that still runs on it fails from then on. To return to kine, use keelson export.

Every flag is also a variable, such as KINE_LISTEN_ADDRESS. keelson's own flags and variables also work, such as --snapshot-schedule.

These flags are accepted without effect: --` + strings.Join(idleFlags, ", --") + "."

// parse reads the command line and kine's variables. An empty variable counts as unset, unless checkSelections refuses it.
func parse(args, environ []string) (*settings, error) {
	s := &settings{}
	f := s.flags()
	for _, name := range slices.Concat(idleFlags, t4Flags) {
		f.String(name, "", "")
	}
	f.Bool(noHealthKey, false, "")
	var err error
	f.VisitAll(func(one *flag.Flag) {
		variable := kineVariableOf(one.Name)
		if value := cli.LookupEnviron(environ, variable); value != "" && f.Set(one.Name, value) != nil {
			err = config.Usagef("%s=%q is not a valid value: keelson kine --help explains --%s", variable, value, one.Name)
		}
	})
	if err != nil {
		return nil, err
	}
	f.BoolVar(&s.version, "version", false, "")
	f.BoolVar(&s.version, "v", false, "")
	s.addOwnFlags(f)
	switch err := f.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		return nil, err
	case err != nil && strings.Contains(err.Error(), "://"): // it may quote a password
		return nil, config.Usagef("a flag with a URL is malformed: write --endpoint=URL")
	case err != nil:
		return nil, config.Usagef("%s: keelson kine --help lists the flags", err)
	case f.NArg() > 0:
		return nil, config.Usagef("kine takes only flags: write --endpoint=URL, and --debug=false for a switch")
	}
	f.Visit(func(one *flag.Flag) {
		if slices.Contains(idleFlags, one.Name) {
			s.idle = append(s.idle, one.Name)
		} else if slices.Contains(t4Flags, one.Name) && one.Value.String() != "" {
			err = config.Usagef("--%s is for kine's t4 driver, which keelson does not have: remove it", one.Name)
		}
	})
	if err != nil || s.version {
		return s, err
	}
	if err := s.checkSelections(f, environ); err != nil {
		return nil, err
	}
	if s.plaintext {
		s.endpoint = allowingPlaintext(s.endpoint)
	}
	return s, nil
}

// translate returns keelson's configuration except for the datastore.
func (s *settings) translate(environ []string) (*config.Config, error) {
	c, err := s.load(s.withOwnFlags(environ))
	if err != nil {
		return nil, advice.Tag(errors.New(s.asTyped(err.Error())), err)
	}
	for i, warning := range c.Warnings {
		c.Warnings[i] = s.asTyped(warning)
	}
	return c, nil
}

func (s *settings) load(environ []string) (*config.Config, error) {
	_, err := takeover.Parse(s.endpoint, s.database)
	if err != nil {
		return nil, config.Usagef("--endpoint: %s", err)
	}
	for _, suffix := range ownedVariables {
		if cli.LookupEnviron(environ, config.EnvPrefix+suffix) != "" {
			return nil, config.Usagef("%s%s cannot be used in kine mode, where --endpoint selects the data: unset it", config.EnvPrefix, suffix)
		}
	}
	s.inheritTLS(environ)
	args, err := s.serverArgs()
	if err != nil {
		return nil, err
	}
	c := config.New()
	c.Server.QuotaBackendBytes = -1 // kine has no quota, and its data may exceed the default
	c.Server.CompactEarly = true
	c.Server.MaxRequestBytes = takeover.MaxRequestBytes
	f := pflag.NewFlagSet(Name, pflag.ContinueOnError)
	c.AddFlags(f)
	if err := f.Parse(args); err != nil {
		return nil, config.FlagError(err, args, f)
	}
	environ = slices.DeleteFunc(slices.Clone(environ), func(pair string) bool { return strings.HasPrefix(pair, config.EtcdEnvPrefix) })
	err = c.Load(f, environ)
	c.Warnings = append(c.Warnings, overridden(args, environ)...)
	forNodes := c.Server.NodeConfig().FlagsForNodes()
	if c.Server.Cluster.ForceNewCluster {
		forNodes = append(forNodes, "--force-new-cluster")
	}
	if len(forNodes) > 0 {
		err = config.Usagef("%s is for the nodes of a Raft cluster, and cannot be used in kine mode: unset it", variableOf(forNodes[0]))
	}
	return c, err
}

// serverArgs returns keelson's flags for everything but the data.
func (s *settings) serverArgs() ([]string, error) {
	format, ok := map[string]string{"plain": "console", "json": "json"}[s.logFormat]
	secure := s.certFile != ""
	switch {
	case s.listen == "":
		return nil, config.Usagef("--listen-address is missing: name a socket, as in unix:///run/kine.sock, or a port. " +
			"kine's default is --listen-address=0.0.0.0:2379, which gives everyone on the network full access")
	case !ok:
		return nil, config.Usagef("--log-format=%q: use plain or json", s.logFormat)
	case secure != (s.keyFile != ""):
		return nil, config.Usagef("--server-cert-file and --server-key-file: set both or none")
	case s.trustedCAFile != "" && !secure:
		return nil, config.Usagef("--trusted-ca-file needs --server-cert-file and --server-key-file: without TLS, no client is verified")
	}
	client, err := listenURL("listen-address", s.listen, secure)
	if err != nil {
		return nil, err
	}
	args := []string{"--datastore=" + takeover.StandIn, "--auto-tls=false", "--listen-client-urls=" + client, "--log-format=" + format, "--watch-progress-notify-interval=" + s.notifyInterval.String()}
	if s.metrics != "0" {
		metrics, err := listenURL("metrics-bind-address", s.metrics, secure && !s.plainMetrics)
		if err != nil {
			return nil, err
		}
		args = append(args, "--listen-metrics-urls="+metrics)
	}
	if secure {
		args = append(args, "--cert-file="+s.certFile, "--key-file="+s.keyFile)
	}
	if s.trustedCAFile != "" {
		args = append(args, "--trusted-ca-file="+s.trustedCAFile)
	}
	if s.compactInterval > 0 {
		args = append(args, "--auto-compaction-mode=periodic", "--auto-compaction-retention="+max(s.compactInterval, time.Second).String())
	}
	if s.profiling {
		args = append(args, "--enable-pprof")
	}
	if s.debug {
		args = append(args, "--log-level=debug")
	}
	return args, nil
}

// listenURL translates one of kine's addresses. kine takes every scheme but unix for TCP, and
// the rest literally.
func listenURL(flagName, address string, secure bool) (string, error) {
	u := endpoint.URL{Scheme: "http", Address: address}
	if scheme, rest, ok := strings.Cut(address, "://"); ok {
		u.Address = rest
		if scheme == "unix" {
			u.Scheme = scheme
		}
	}
	if u.Address == "" {
		return "", config.Usagef("--%s=%q: write host:port or unix://path", flagName, address)
	}
	if u.Scheme == "http" {
		tcp, err := net.ResolveTCPAddr("tcp", u.Address) // keelson listens only on IP addresses
		if err != nil {
			return "", config.Usagef("--%s: %s: write host:port or unix://path", flagName, err)
		}
		if tcp.IP == nil {
			tcp.IP = net.IPv4zero
		}
		u.Address = tcp.String()
	} else if dir, name := filepath.Split(u.Address); strings.Contains(dir, "/../") { // filepath.Dir would name another directory
		resolved, err := filepath.EvalSymlinks(dir)
		if err != nil {
			return "", config.Usagef("--%s: %s: create the directory, or write the path without ..", flagName, err)
		}
		u.Address = filepath.Join(resolved, name)
	}
	if u.Scheme == "unix" && !filepath.IsAbs(u.Address) { // else its first part would have to be a valid host
		u.Address = "./" + u.Address
	}
	if secure {
		u.Scheme += "s"
	}
	if _, err := endpoint.ParseURL(u.String()); err != nil {
		return "", config.Usagef("--%s: %s", flagName, err)
	}
	return u.String(), nil
}
