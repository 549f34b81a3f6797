package embed

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/backup/protection"
	"github.com/keelson-io/keelson/internal/backup/service"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/memlimit"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/health/ping"
	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/storage/registry"
	"github.com/keelson-io/keelson/internal/store/compactor"
	"github.com/keelson-io/keelson/pkg/server"
)

// Defaults that keelson's commands need. Programs use DefaultConfig.
const (
	DefaultDatastore  = "sqlite"
	DefaultSocketName = "keelson.sock"
	DefaultQuotaBytes = server.DefaultQuotaBytes
)

const (
	defaultHistoryBytes = 512 << 20
	unlimitedStreams    = 1<<32 - 1
)

// ErrConfig: the configuration cannot work; the message says what to change.
// Nothing was started.
var ErrConfig = driver.ErrConfig

// Config says what to serve and where. The zero value serves SQLite in
// ./default.keelson, only on a unix socket there;
// every field's zero value means its default. Field comments name the
// command's flag.
type Config struct {
	Name      string // --name: the member's name
	DataDir   string // --data-dir: <name>.keelson if empty
	Datastore string // --datastore: "sqlite", "sqlite:///directory" or "postgres://…"

	ListenClientURLs    []string // --listen-client-urls; port 0 picks a free one
	AdvertiseClientURLs []string // --advertise-client-urls: what clients are told
	ListenMetricsURLs   []string // --listen-metrics-urls: /metrics and health only

	SocketMode  fs.FileMode // --unix-socket-mode: 0600, with a group 0660
	SocketGroup string      // --unix-socket-group: name or number
	SocketUser  string      // --unix-socket-user: name or number
	// SocketReusePort lets other processes listen at the same addresses
	// (--socket-reuse-port).
	SocketReusePort bool

	TLS TLS

	// Cluster makes the server a node of a cluster; see there.
	Cluster ClusterConfig

	Backup BackupConfig // snapshots by the clock

	Tracing TracingConfig // traces of requests

	AutoCompactionMode      string // --auto-compaction-mode: periodic or revision
	AutoCompactionRetention string // --auto-compaction-retention: "0" is off

	// HistoryRetention is how long versions of keys are kept after their compaction, for
	// keelson's own commands (--history-retention). They may take
	// HistoryMaxBytes (--history-max-bytes), and Kubernetes' events and leases are among them
	// only with HistoryEvents (--history-events).
	HistoryRetention time.Duration
	HistoryMaxBytes  int64
	HistoryEvents    bool
	// Without a HistoryRetention, an existing history continues until it expires. DiscardHistory
	// deletes it instead (--history-retention=0).
	DiscardHistory bool

	// Waived names backup flags, such as "continuous-backup", that are off or at their default on purpose. Otherwise
	// a server reports it as a problem that it lacks a setting which a server on the same data has had.
	// Without "history-max-bytes", the default size does not shrink a history that had a larger one.
	Waived []string

	// LazySync is how long lease renewals and Events may stay unsynced after they are acknowledged
	// (--lazy-sync). It has an effect only on a single server with a data directory; 0 syncs every write.
	LazySync time.Duration

	WatchProgressNotifyInterval time.Duration // --watch-progress-notify-interval
	NoProgressFollowUp          bool          // --watch-progress-follow-up=false

	QuotaBackendBytes    int64  // --quota-backend-bytes: 0 is 2 GiB, negative is no quota
	CompactEarly         bool   // --compact-early: old versions cannot fill the quota or the disk
	QuotaUserBytes       int64  // --quota-user-bytes: of each range that a user may write; 0 is no quota
	MaxRequestBytes      uint   // --max-request-bytes
	MaxTxnOps            uint   // --max-txn-ops
	MaxConcurrentStreams uint32 // --max-concurrent-streams
	CacheBytes           int64  // --cache-bytes: values kept in memory; if 0, unused values also expire
	ResponseBytes        int64  // --response-bytes: of large responses in flight; negative is no bound

	// MemoryBytes is how much memory the server may take (--memory-bytes). Where
	// that is little, CacheBytes and ResponseBytes have smaller defaults if they
	// are 0, which they are not in a DefaultConfig, and so has everything else
	// that may take much. 0 is no limit; the command finds out what the kernel
	// allows. The collector is the program's own: see debug.SetMemoryLimit and
	// GOMEMLIMIT.
	MemoryBytes int64

	GRPCKeepAliveMinTime  time.Duration // --grpc-keepalive-min-time
	GRPCKeepAliveInterval time.Duration // --grpc-keepalive-interval; negative is off
	GRPCKeepAliveTimeout  time.Duration // --grpc-keepalive-timeout; negative is off

	// WarningUnaryRequestDuration is how long a request may take before it is
	// logged (--warning-unary-request-duration); negative logs none.
	WarningUnaryRequestDuration time.Duration
	// ExtensiveMetrics adds histograms of the handling time
	// (--metrics=extensive).
	ExtensiveMetrics bool
	EnablePprof      bool // --enable-pprof: /debug/pprof/ on the client and metrics URLs
	NoGRPCGateway    bool // --enable-grpc-gateway=false: no JSON API on the client URLs

	// DrainTimeout is how long requests in flight may take once the server
	// stops (--drain-timeout).
	DrainTimeout time.Duration

	// Logger is where the server logs; nil is logrus's standard logger.
	Logger *logrus.Entry

	// AuthToken says which tokens users get when they log in (--auth-token): simple,
	// jwt,sign-method=…,priv-key=…, or none.
	AuthToken    string
	AuthTokenTTL uint // --auth-token-ttl: seconds that a simple token lives unused
	BcryptCost   uint // --bcrypt-cost: of passwords, 4 to 31

	// ListenClientHTTPURLs serve as ListenClientURLs do, and clients are not told
	// of them (--listen-client-http-urls).
	ListenClientHTTPURLs []string

	// ImportEtcd takes over the data of an etcd that used the data directory before, if
	// there is any (--import-etcd).
	ImportEtcd bool

	// SelfSignedCertValidity is how many years the certificates are valid that
	// TLS.Auto and Cluster.PeerTLS.Auto make (--self-signed-cert-validity).
	SelfSignedCertValidity uint

	// HostWhitelist are the hosts that requests by HTTP without TLS may be for
	// (--host-whitelist); "*" allows all. If it is empty, only web pages are limited, to the server's own names.
	HostWhitelist []string
	// CORS are the origins, beside the server's own, whose web pages may use the JSON
	// API (--cors). "*" adds none.
	CORS []string

	// Kine, if set, selects the data in place of Datastore and DataDir. It also changes the defaults to kine's:
	// no quota, requests of 2 MiB, progress every 5 s, and the socket kine.sock.
	Kine *KineConfig

	// MetricsRegisterer, if set, also receives the server's metrics while it runs. Their names all begin with
	// keelson_ there, so that they cannot collide with those of an etcd in the same program.
	MetricsRegisterer prometheus.Registerer

	// HeartbeatURL, if set, is called every minute while the server finds no problem (--heartbeat-url). It is a secret.
	HeartbeatURL string

	// DisableActions names the automatic actions that this server must not take (--disable-actions). See docs/automatic.md.
	DisableActions []string

	Internal
}

// settings is a Config that was understood.
type settings struct {
	Config
	place          driver.Location
	data           driver.Config
	etcd           string // the directory whose data is to be taken over; see findEtcd
	etcdDefaultDir string // where an etcd would have its data; empty if DataDir was set
	client         []endpoint.URL
	metrics        []endpoint.URL
	http           []endpoint.URL // of ListenClientHTTPURLs
	unreachable    []string       // of AdvertiseClientURLs: clients are told others
	advertise      []string       // empty: what the client listeners turn out to be
	tls            listen.TLSFiles
	origins        *http.CrossOriginProtection // of CORS
	weakSuites     []string                    // of TLS.CipherSuites: they are not offered
	policy         compactor.Policy
	pinger         *ping.Pinger // nil without HeartbeatURL
	actions        *jobs.Actions
	backups        *service.Service
	protection     *protection.Monitor
	memory         memlimit.Parts
	cacheExpiry    time.Duration

	unknownTokenOptions []string // of AuthToken
	signerErr           error    // why the key in AuthToken cannot sign
}

func orDefault[T comparable](v *T, def T) {
	var zero T
	if *v == zero {
		*v = def
	}
}

// DefaultConfig returns the defaults that do not depend on other fields.
func DefaultConfig() Config {
	var c Config
	c.setDefaults()
	return c
}

// setDefaults uses etcd's defaults where etcd has the setting.
func (c *Config) setDefaults() {
	orDefault(&c.Name, "default")
	orDefault(&c.Datastore, DefaultDatastore)
	orDefault(&c.AuthToken, auth.SimpleTokens)
	orDefault(&c.AuthTokenTTL, uint(auth.DefaultTokenTTL/time.Second))
	orDefault(&c.BcryptCost, uint(auth.DefaultCost))
	orDefault(&c.AutoCompactionMode, compactor.ModePeriodic)
	orDefault(&c.AutoCompactionRetention, "0")
	orDefault(&c.Backup.Retention, service.DefaultRetention)
	orDefault(&c.Backup.ContinuousInterval, time.Second)
	orDefault(&c.Backup.ContinuousLazyInterval, time.Minute)
	orDefault(&c.Backup.ContinuousRetention, defaultContinuousRetention)
	orDefault(&c.HistoryMaxBytes, defaultHistoryBytes)
	orDefault(&c.WatchProgressNotifyInterval, 10*time.Minute)
	orDefault(&c.QuotaBackendBytes, DefaultQuotaBytes)
	orDefault(&c.MaxRequestBytes, server.DefaultMaxRequestBytes)
	orDefault(&c.MaxTxnOps, server.DefaultMaxTxnOps)
	orDefault(&c.MaxConcurrentStreams, unlimitedStreams)
	memory := memlimit.Divide(c.MemoryBytes)
	orDefault(&c.CacheBytes, memory.Values)
	orDefault(&c.ResponseBytes, memory.Responses)
	orDefault(&c.GRPCKeepAliveMinTime, server.DefaultKeepAliveMinTime)
	orDefault(&c.GRPCKeepAliveInterval, server.DefaultKeepAliveInterval)
	orDefault(&c.GRPCKeepAliveTimeout, server.DefaultKeepAliveTimeout)
	orDefault(&c.WarningUnaryRequestDuration, server.DefaultSlowRequest)
	orDefault(&c.DrainTimeout, 10*time.Second)
	orDefault(&c.TLS.MinVersion, "TLS1.2")
	orDefault(&c.SelfSignedCertValidity, 1)
	orDefault(&c.Tracing.Address, "localhost:4317")
	orDefault(&c.Tracing.ServiceName, "etcd")
	orDefault(&c.Cluster.InitialClusterState, ClusterStateNew)
	orDefault(&c.Cluster.InitialClusterToken, driver.DefaultClusterToken)
	orDefault(&c.Cluster.HeartbeatInterval, clusterspec.DefaultHeartbeatInterval)
	orDefault(&c.Cluster.ElectionTimeout, clusterspec.DefaultElectionTimeout)
	orDefault(&c.Cluster.SnapshotCount, clusterspec.DefaultSnapshotCount)
}

// Validate reports what cannot work, as ErrConfig. Start does it too.
func (c Config) Validate() error {
	_, err := c.resolveAny()
	return err
}

// resolveAny is resolve, or as much of it as is possible before kine's data is taken over.
func (c Config) resolveAny() (*settings, error) {
	if c.Kine != nil {
		_, set, err := c.resolveKine()
		return set, err
	}
	return c.resolve()
}

// resolve fills the defaults in and parses what is text.
func (c Config) resolve() (*settings, error) {
	s := &settings{Config: c, memory: memlimit.Divide(c.MemoryBytes)}
	if c.CacheBytes == 0 {
		s.cacheExpiry = cacheExpiry
	}
	s.setDefaults()
	if c.DataDir == "" {
		s.etcdDefaultDir = s.Name + ".etcd"
	}
	orDefault(&s.DataDir, s.Name+".keelson")
	if s.Logger == nil {
		s.Logger = logrus.NewEntry(logrus.StandardLogger())
	}
	if s.HeartbeatURL != "" {
		s.pinger = ping.New(s.Host, s.HeartbeatURL)
	}
	for _, step := range []func() error{
		s.resolveActions, s.checkRehearsal, s.resolveData, s.checkLastDatastore, s.checkEtcdDefaultDir, s.resolveURLs, s.resolveTLS,
		s.resolveOrigins, s.resolveTokens, s.resolveLimits, s.validateData, s.checkNewToken, s.resolveBackup, s.Tracing.validate,
	} {
		if err := step(); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrConfig, err)
		}
	}
	return s, nil
}

// Data returns where the data is: a directory of this machine, or the URL of a
// database.
func (c Config) Data() (dir, databaseURL string, err error) {
	s := &settings{Config: c}
	s.setDefaults()
	orDefault(&s.DataDir, s.Name+".keelson")
	if err := s.resolveData(); err != nil {
		return "", "", fmt.Errorf("%w: %w", ErrConfig, err)
	}
	if dir := s.place.Directory(); dir != "" {
		return dir, "", nil
	}
	return "", s.Datastore, nil
}

func (s *settings) resolveActions() (err error) {
	if s.actions, err = jobs.NewActions(s.DisableActions); err != nil {
		return fmt.Errorf("--disable-actions: %w", err)
	}
	return nil
}

func (s *settings) resolveData() (err error) {
	if registry.IsURL(s.DataDir) { // errors and the log name the directory
		return errors.New("--data-dir takes a directory: use --datastore for the URL of a database")
	}
	dir, err := filepath.Abs(s.DataDir)
	if err != nil {
		return fmt.Errorf("--data-dir %s: %w", s.DataDir, err)
	}
	s.DataDir = dir
	if s.etcd, err = s.findEtcd(); err != nil {
		return err
	}
	if s.etcd != "" {
		s.place = registry.Directory(dir)
		return nil
	}
	s.place, err = registry.Place(s.Datastore, dir)
	return err
}

// validateData leaves to the datastore what its data says of the settings.
func (s *settings) validateData() error {
	s.data = driver.Config{Name: s.Name, Cluster: s.NodeConfig(), Logger: s.Logger, SelfSignedCertValidity: s.SelfSignedCertValidity, ReusePort: s.SocketReusePort}
	s.data.Actions, s.data.Host = s.actions, s.Host
	s.data.S3 = service.S3Options(s.Host, (*service.Config)(&s.Backup))
	s.data.LazySync = s.LazySync
	if s.LazySync < 0 {
		return fmt.Errorf("--lazy-sync %s is negative: use a time such as 1m, or 0 to sync every write", s.LazySync)
	}
	return s.place.Validate(&s.data)
}

// DefaultSocket returns the URL that a server without ListenClientURLs serves. It may change in any release.
func (c Config) DefaultSocket() string {
	c.setDefaults()
	dir, _ := filepath.Abs(cmp.Or(c.DataDir, c.Name+".keelson")) // resolveData reports a failure
	return endpoint.URL{Scheme: "unix", Address: filepath.Join(dir, DefaultSocketName)}.String()
}

func (s *settings) resolveURLs() (err error) {
	if len(s.ListenClientURLs) == 0 {
		if len(filepath.Join(s.DataDir, DefaultSocketName)) > listen.MaxSocketPath {
			return fmt.Errorf("the path of a socket in the data directory would exceed the system's limit of %d bytes: "+
				"name a shorter one, as in --listen-client-urls=unix:///run/keelson.sock", listen.MaxSocketPath)
		}
		s.ListenClientURLs = []string{s.DefaultSocket()}
	}
	if s.client, err = listen.ParseURLs(s.ListenClientURLs); err != nil {
		return fmt.Errorf("--listen-client-urls: %w", err)
	}
	if s.metrics, err = listen.ParseURLs(s.ListenMetricsURLs); err != nil {
		return fmt.Errorf("--listen-metrics-urls: %w", err)
	}
	if s.http, err = listen.ParseURLs(s.ListenClientHTTPURLs); err != nil {
		return fmt.Errorf("--listen-client-http-urls: %w", err)
	}
	for _, u := range s.metrics {
		if slices.ContainsFunc(s.client, u.SamePlace) {
			return fmt.Errorf("--listen-client-urls and --listen-metrics-urls: %s is listed twice: name each address once", u)
		}
	}
	for _, list := range [][]endpoint.URL{s.client, s.metrics, s.http} {
		for i := range list {
			if list[i].Network() == "unix" {
				if list[i].Address, err = filepath.Abs(list[i].Address); err != nil {
					return err
				}
			} else if host := list[i].Host(); host != "" && host != "localhost" && net.ParseIP(host) == nil {
				return fmt.Errorf("%s: listen on an IP address or localhost, not on a name; names go into --advertise-client-urls", list[i])
			}
		}
	}
	advertise, err := listen.ParseURLs(s.AdvertiseClientURLs)
	if err != nil {
		return fmt.Errorf("--advertise-client-urls: %w", err)
	}
	for _, u := range advertise {
		if u.Wildcard() { // etcd takes it, and tells clients
			s.unreachable = append(s.unreachable, u.String())
			continue
		}
		s.advertise = append(s.advertise, u.String())
	}
	return nil
}

func (s *settings) secure() bool { return s.firstSecure() != nil }

// firstSecure is the first URL with TLS, or nil.
func (s *settings) firstSecure() *endpoint.URL {
	for _, list := range [][]endpoint.URL{s.client, s.metrics, s.http} {
		for i := range list {
			if list[i].Secure() {
				return &list[i]
			}
		}
	}
	return nil
}

func (s *settings) resolveTLS() error {
	t := s.TLS
	s.tls = listen.TLSFiles{
		CertFile: t.CertFile, KeyFile: t.KeyFile, TrustedCAFile: t.TrustedCAFile, AllowedHostnames: t.AllowedHostnames,
		CRLFile: t.CRLFile, AllowedCNs: t.AllowedCNs,
	}
	made := t.Auto && s.secure()
	switch {
	case (t.CertFile == "") != (t.KeyFile == ""):
		return errors.New("--cert-file and --key-file belong together: set both or neither")
	case t.ClientCertAuth && t.TrustedCAFile == "":
		return errors.New("--client-cert-auth needs --trusted-ca-file: name the CA that signs your clients' certificates")
	case t.CertFile == "" && t.TrustedCAFile != "" && !made:
		return errors.New("--trusted-ca-file needs TLS: set --cert-file and --key-file and listen on https:// or unixs://")
	case len(t.AllowedHostnames) > 0 && t.TrustedCAFile == "":
		return errors.New("--client-cert-allowed-hostname needs --client-cert-auth and --trusted-ca-file")
	case t.CRLFile != "" && t.TrustedCAFile == "":
		return errors.New("--client-crl-file needs --client-cert-auth and --trusted-ca-file")
	case s.secure() && t.CertFile == "" && !made:
		return fmt.Errorf("%s: %w", s.firstSecure(), listen.ErrNoTLS)
	case t.CertFile != "" && !s.secure():
		return errors.New("--cert-file is set, but no URL uses TLS: use https:// or unixs:// in --listen-client-urls")
	}
	versions := map[string]uint16{"": 0, "TLS1.2": tls.VersionTLS12, "TLS1.3": tls.VersionTLS13}
	var known bool
	if s.tls.MinVersion, known = versions[t.MinVersion]; !known {
		return fmt.Errorf("--tls-min-version %s: use TLS1.2 or TLS1.3", t.MinVersion)
	}
	if s.tls.MaxVersion, known = versions[t.MaxVersion]; !known {
		return fmt.Errorf("--tls-max-version %s: use TLS1.2 or TLS1.3", t.MaxVersion)
	}
	if s.tls.MaxVersion != 0 && s.tls.MaxVersion < s.tls.MinVersion {
		return fmt.Errorf("--tls-max-version %s is below --tls-min-version %s", t.MaxVersion, t.MinVersion)
	}
	return s.resolveCiphers()
}

// weakSuite stands for the suites that Go has for old clients only; none has this id.
const weakSuite = 0

func (s *settings) resolveCiphers() error {
	if len(s.TLS.CipherSuites) > 0 && s.tls.MinVersion == tls.VersionTLS13 {
		return errors.New("--cipher-suites has no effect with TLS1.3, which has its own suites: remove it")
	}
	suites := make(map[string]uint16)
	for _, suite := range tls.CipherSuites() {
		suites[suite.Name] = suite.ID
		if old, ok := strings.CutSuffix(suite.Name, "_SHA256"); ok && strings.HasSuffix(old, "_POLY1305") { // as Go has called them
			suites[old] = suite.ID
		}
	}
	for _, suite := range tls.InsecureCipherSuites() {
		suites[suite.Name] = weakSuite
	}
	for _, name := range s.TLS.CipherSuites {
		switch id, known := suites[name]; {
		case !known:
			return fmt.Errorf("--cipher-suites: keelson does not offer %q: use names such as TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", name)
		case id == weakSuite:
			s.weakSuites = append(s.weakSuites, name)
		default:
			s.tls.CipherSuites = append(s.tls.CipherSuites, id)
		}
	}
	if len(s.weakSuites) > 0 && len(s.tls.CipherSuites) == 0 {
		return fmt.Errorf("--cipher-suites: %s is insecure: use names such as TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", strings.Join(s.weakSuites, ","))
	}
	return nil
}

func (s *settings) resolveTokens() error {
	_, signer, unknown, err := auth.ParseTokens(s.AuthToken)
	if err != nil {
		return err
	}
	s.unknownTokenOptions = unknown
	if signer != nil {
		s.signerErr = signer.Check()
	}
	return nil
}

func (s *settings) resolveLimits() (err error) {
	if s.policy, err = compactor.Parse(s.AutoCompactionMode, s.AutoCompactionRetention); err != nil {
		return fmt.Errorf("--auto-compaction-mode and --auto-compaction-retention: %w", err)
	}
	switch {
	case s.WatchProgressNotifyInterval < 100*time.Millisecond:
		return fmt.Errorf("--watch-progress-notify-interval %s is too short: use at least 100ms", s.WatchProgressNotifyInterval)
	case s.MaxRequestBytes > 512<<20: // SQLite takes rows of 1,000,000,000 bytes
		return fmt.Errorf("--max-request-bytes %d is too much: use at most 536870912 (512 MiB)", s.MaxRequestBytes)
	case s.QuotaUserBytes < 0 || s.QuotaUserBytes > 0 && s.QuotaUserBytes <= int64(s.MaxRequestBytes):
		return fmt.Errorf("--quota-user-bytes %d is smaller than one large request: use more than --max-request-bytes (%d), or 0 for no quota", s.QuotaUserBytes, s.MaxRequestBytes)
	case s.MaxTxnOps > 1<<20:
		return fmt.Errorf("--max-txn-ops %d is too much: use at most 1048576", s.MaxTxnOps)
	case s.CacheBytes < 0:
		return fmt.Errorf("--cache-bytes %d is negative", s.CacheBytes)
	case s.MemoryBytes > 0 && s.MemoryBytes < memlimit.Least:
		return fmt.Errorf("--memory-bytes %d is too little: use at least %d (%d MiB)", s.MemoryBytes, memlimit.Least, memlimit.Least>>20)
	case s.GRPCKeepAliveMinTime < 0:
		return fmt.Errorf("--grpc-keepalive-min-time %s is negative", s.GRPCKeepAliveMinTime)
	case s.HistoryRetention < 0:
		return fmt.Errorf("--history-retention %s is negative: use a time such as 24h, or 0 to keep nothing", s.HistoryRetention)
	case s.HistoryMaxBytes < 0:
		return fmt.Errorf("--history-max-bytes %d is negative", s.HistoryMaxBytes)
	case s.HistoryRetention > 0 && s.place.History() == nil:
		return fmt.Errorf("--history-retention: %s keeps no history: remove the flag", s.place)
	case s.DrainTimeout < 0:
		return fmt.Errorf("--drain-timeout %s is negative", s.DrainTimeout)
	case s.SocketMode&^fs.ModePerm != 0:
		return fmt.Errorf("--unix-socket-mode %o: use permission bits such as 0660", s.SocketMode)
	}
	return nil
}
