package config

import (
	"github.com/spf13/pflag"

	"github.com/keelson-io/keelson/internal/storage/registry"
	"github.com/keelson-io/keelson/pkg/embed"
)

// defineFlags is the list of settings. Names, values and defaults are etcd's
// where etcd has the flag.
func (c *Config) defineFlags() {
	c.storageFlags(c.group("Storage"))
	c.clientFlags(c.group("Clients"))
	c.tlsFlags(c.group("TLS"))
	c.authFlags(c.group("Users"))
	c.clusterFlags(c.group("Cluster"))
	c.limitFlags(c.group("Limits"))
	c.compactionFlags(c.group("Compaction"))
	c.backupFlags(c.group("Backups"))
	c.continuousFlags(c.group("Continuous backup and encryption"))
	c.diagnosticFlags(c.group("Logging and diagnostics"))
	for _, g := range c.groups {
		allowSpellings(g.Flags)
		noticeOctal(g.Flags)
	}
}

func (c *Config) group(title string) *pflag.FlagSet {
	flags := pflag.NewFlagSet(title, pflag.ContinueOnError)
	flags.SortFlags = false
	c.groups = append(c.groups, Group{title, flags})
	return flags
}

func (c *Config) storageFlags(f *pflag.FlagSet) {
	s := &c.Server
	f.StringVar(&c.ConfigFile, "config-file", "", "YAML configuration `file`; each key is a flag name without the leading dashes")
	f.StringVar(&c.preset, "preset", "", "`name` of a set of defaults that other settings override; kubernetes turns on --compact-early, a history of 24h, daily snapshots and --restore-if-empty (default none)")
	f.StringVar(&s.Name, "name", s.Name, "`name` of this member; with --token-file or --join, the name defaults to the host name")
	f.StringVar(&s.DataDir, "data-dir", "", "data `directory`, used by one server at a time (default ./<name>.keelson)")
	f.BoolVar(&s.ImportEtcd, "import-etcd", false, "if the data directory holds etcd data, import the data and move etcd's files aside")
	f.StringVar(&s.Datastore, "datastore", s.Datastore, "`URL` of the datastore, one of: "+registry.Usage())
	listVar(f, &s.DisableActions, "disable-actions", "`names` of automatic actions that this server must not take, or all; "+
		"docs/automatic.md lists the actions, which move a role, change the members or end a database session")
}

func (c *Config) clientFlags(f *pflag.FlagSet) {
	s := &c.Server
	listVar(f, &s.ListenClientURLs, "listen-client-urls", "comma-separated `URLs` on which to serve gRPC and HTTP; "+
		"the schemes are http, https, unix and unixs (default unix://<data-dir>/"+embed.DefaultSocketName+")")
	listVar(f, &s.AdvertiseClientURLs, "advertise-client-urls", "client `URLs` to publish in the member list (default: the client URLs that other machines can reach)")
	listVar(f, &s.ListenClientHTTPURLs, "listen-client-http-urls", "additional client `URLs` that are not published in the member list; unlike etcd, keelson also serves gRPC on them")
	listVar(f, &s.ListenMetricsURLs, "listen-metrics-urls", "additional `URLs` that serve only /metrics and the health checks")
	f.Var((*modeValue)(&s.SocketMode), "unix-socket-mode", "permissions of unix sockets, as an octal `mode` (default 0600, or 0660 with --unix-socket-group)")
	f.StringVar(&s.SocketGroup, "unix-socket-group", "", "`group` that owns the unix sockets, as a name or a number")
	f.StringVar(&s.SocketUser, "unix-socket-user", "", "one more `user` who may connect to the unix sockets on Linux, as a name or a number")
	f.BoolVar(&s.SocketReusePort, "socket-reuse-port", false, "allow other processes that also set SO_REUSEPORT to listen on the same ports")
	f.Var((*invertedBool)(&s.NoGRPCGateway), "enable-grpc-gateway", "serve the JSON API under /v3/ on the client URLs")
	f.Lookup("enable-grpc-gateway").NoOptDefVal = "true"
	listVar(f, &s.HostWhitelist, "host-whitelist", "`hosts` allowed in the Host header of HTTP requests without TLS, or * for all "+
		"(default: all, except that web pages must use an IP address or one of the server's own names)")
	listVar(f, &s.CORS, "cors", "`origins` of web pages that may use the JSON API, such as https://ui.example.com (default: only the server's own origin)")
	f.DurationVar(&s.WatchProgressNotifyInterval, "watch-progress-notify-interval", s.WatchProgressNotifyInterval, "`time` between the progress notifications of an idle watch")
	f.Var((*invertedBool)(&s.NoProgressFollowUp), "watch-progress-follow-up", "keep reporting new revisions for 100 ms after a progress request, which speeds up consistent reads; false behaves exactly like etcd")
	f.Lookup("watch-progress-follow-up").NoOptDefVal = "true"
	f.DurationVar(&s.GRPCKeepAliveMinTime, "grpc-keepalive-min-time", s.GRPCKeepAliveMinTime, "minimum `time` between a client's keepalive pings; a client that pings more often is disconnected")
	f.DurationVar(&s.GRPCKeepAliveInterval, "grpc-keepalive-interval", s.GRPCKeepAliveInterval, "idle `time` after which the server pings a client; 0 disables pings")
	f.DurationVar(&s.GRPCKeepAliveTimeout, "grpc-keepalive-timeout", s.GRPCKeepAliveTimeout, "`time` that the server waits for a client to answer a keepalive ping; 0 uses the gRPC default")
	f.DurationVar(&s.DrainTimeout, "drain-timeout", s.DrainTimeout, "`time` allowed for in-flight requests to finish at shutdown")
}

func (c *Config) tlsFlags(f *pflag.FlagSet) {
	t := &c.Server.TLS
	f.StringVar(&t.CertFile, "cert-file", "", "certificate `file` for https and unixs URLs; all certificate files are reloaded when they change")
	f.StringVar(&t.KeyFile, "key-file", "", "private key `file` for --cert-file")
	f.StringVar(&t.TrustedCAFile, "trusted-ca-file", "", "CA `file`: clients must present a certificate signed by this CA")
	f.BoolVar(&t.ClientCertAuth, "client-cert-auth", false, "let the common name of a client's certificate name its user, once authentication is on; needs --trusted-ca-file")
	listVar(f, &t.AllowedHostnames, "client-cert-allowed-hostname", "accept only client certificates that are valid for one of these host `names`")
	f.StringVar(&t.CRLFile, "client-crl-file", "", "certificate revocation list `file`; clients with a revoked certificate are refused, but their open connections last until a restart")
	f.BoolVar(&t.Auto, "auto-tls", false, "if --cert-file is not set, create a self-signed certificate in <data-dir>/fixtures/client/cert.pem")
	f.UintVar(&c.Server.SelfSignedCertValidity, "self-signed-cert-validity", c.Server.SelfSignedCertValidity, "validity of a self-signed certificate, in `years`")
	f.StringVar(&t.MinVersion, "tls-min-version", t.MinVersion, "minimum TLS `version`: TLS1.2 or TLS1.3")
	f.StringVar(&t.MaxVersion, "tls-max-version", "", "maximum TLS `version`: TLS1.2 or TLS1.3 (default the newest)")
	listVar(f, &t.CipherSuites, "cipher-suites", "TLS 1.2 cipher suites by their IANA `names` (default: Go's default suites)")
}

func (c *Config) authFlags(f *pflag.FlagSet) {
	s := &c.Server
	f.StringVar(&s.AuthToken, "auth-token", s.AuthToken, "`type` of authentication token: simple or jwt; give jwt with its options, as in jwt,sign-method=RS256,priv-key=file,pub-key=file,ttl=5m")
	f.Var((*secondsValue)(&s.AuthTokenTTL), "auth-token-ttl", "`seconds` that a simple token stays valid after its last use")
	f.UintVar(&s.BcryptCost, "bcrypt-cost", s.BcryptCost, "bcrypt `cost` for password hashes, from 4 to 31; each step doubles the hashing time")
}

// clusterFlags are those of a node that replicates its data. Their defaults are etcd's,
// except that without any of them there is no cluster.
func (c *Config) clusterFlags(f *pflag.FlagSet) {
	s := &c.Server.Cluster
	f.StringVar(&s.TokenFile, "token-file", "", "`file` with the shared secret that nodes use instead of peer certificates; to create a secret, run 'keelson token'; the file is reloaded when it changes")
	listVar(f, &s.Join, "join", "peer `URLs` of the cluster to join; keep this flag set, so that the node can rejoin if it loses its data")
	f.IntVar(&s.ClusterSize, "cluster-size", 0, "`number` of nodes in a new cluster, which forms once all --join nodes respond "+
		"and none has a cluster; later, the cluster's size follows a change of the highest value among its members")
	f.StringVar(&s.Witness, "witness", "", "`location` of the witness, which lets a two-node cluster survive the loss of either node; give both nodes the same s3://bucket/prefix or shared directory; to remove the witness, set this flag to 'none'")
	f.StringVar(&s.InitialCluster, "initial-cluster", "", "all `nodes` of the cluster, including this node, as comma-separated name=peer-URL pairs; setting this flag makes the server a cluster node (default: only this node, if peer URLs are set)")
	f.StringVar(&s.DiscoverySRV, "discovery-srv", "", "DNS `domain` whose SRV records list all nodes, as an alternative to --initial-cluster; the records are _etcd-server-ssl._tcp for https and _etcd-server._tcp for http")
	f.StringVar(&s.DiscoverySRVName, "discovery-srv-name", "", "`name` to append to the SRV service name, as in _etcd-server-ssl-<name>._tcp")
	f.StringVar(&s.InitialClusterState, "initial-cluster-state", s.InitialClusterState, "`state` of the cluster that this node joins: new or existing; use existing after etcdctl member add")
	f.StringVar(&s.InitialClusterToken, "initial-cluster-token", s.InitialClusterToken, "unique `name` from which a new cluster or a new single server derives its cluster ID; a server that already has data keeps its ID")
	listVar(f, &s.InitialAdvertisePeerURLs, "initial-advertise-peer-urls", "`URLs` at which the other nodes reach this node (default: this node's entry in --initial-cluster)")
	listVar(f, &s.ListenPeerURLs, "listen-peer-urls", "`URLs` to listen on for the other nodes; setting this flag makes the server a cluster node (default: the advertised peer URLs)")
	f.StringVar(&s.WALDir, walDirFlag, "", "separate `directory` for the Raft log, for example on a faster disk (default: the log's current location, or the data directory on a new node)")
	f.Var((*millisecondsValue)(&s.HeartbeatInterval), "heartbeat-interval",
		"`milliseconds` between the leader's heartbeats to the other nodes; unrelated to --heartbeat-url")
	f.Var((*millisecondsValue)(&s.ElectionTimeout), "election-timeout", "`milliseconds` that a node waits for a heartbeat before it starts an election")
	f.Uint64Var(&s.SnapshotCount, "snapshot-count", s.SnapshotCount, "trim the Raft log after this `number` of new entries; only entries that are already in the database are dropped")
	f.DurationVar(&s.CorruptCheckTime, "corrupt-check-time", s.CorruptCheckTime, "`time` between corruption checks, in which the leader compares the data of all nodes; 0 disables the checks")
	f.Var(c.gates, gatesFlag, "etcd's feature `gates`, as comma-separated Name=true pairs; only InitialCorruptCheck has an effect: it makes a node compare its data with the other nodes after startup")
	f.Var((*invertedBool)(&s.AnyReconfig), "strict-reconfig-check", "refuse to add or remove members until a majority of the nodes has been connected for 5 s; a change that would lose quorum is always refused")
	f.Lookup("strict-reconfig-check").NoOptDefVal = "true"
	f.BoolVar(&s.ForceNewCluster, "force-new-cluster", false, "recover from a permanent loss of quorum by making this node the only member; afterwards, never restart the other nodes with their old data; keelson refuses this flag while a majority of the nodes responds; the flag takes effect only once, even if you leave it set")
	t := &s.PeerTLS
	f.StringVar(&t.CertFile, "peer-cert-file", "", "certificate `file` of this node, for https peer URLs; the node uses it for both incoming and outgoing connections")
	f.StringVar(&t.KeyFile, "peer-key-file", "", "private key `file` for --peer-cert-file")
	f.StringVar(&t.TrustedCAFile, "peer-trusted-ca-file", "", "CA `file`: nodes must present a certificate signed by this CA")
	f.BoolVar(&t.ClientCertAuth, "peer-client-cert-auth", false, "require peer certificates signed by --peer-trusted-ca-file; setting --peer-trusted-ca-file already turns this on")
	listVar(f, &t.AllowedHostnames, "peer-cert-allowed-hostname", "accept only peer certificates that are valid for one of these host `names`")
	listVar(f, &t.AllowedCNs, "peer-cert-allowed-cn", "accept only peer certificates that have one of these common `names`")
	f.StringVar(&t.CRLFile, "peer-crl-file", "", "certificate revocation list `file`; nodes with a revoked certificate are refused, but their open connections last until a restart")
	f.BoolVar(&t.Auto, "peer-auto-tls", false, "if --peer-cert-file is not set, create a self-signed certificate; unless you also set --peer-trusted-ca-file, anyone who can reach this node can pose as another node")
}

func (c *Config) limitFlags(f *pflag.FlagSet) {
	s := &c.Server
	f.Int64Var(&s.QuotaBackendBytes, "quota-backend-bytes", s.QuotaBackendBytes, "storage quota in `bytes`; writes are refused when the data exceeds the quota; 0 means 2 GiB, and a negative value disables the quota")
	f.BoolVar(&s.CompactEarly, "compact-early", s.CompactEarly, "compact before old versions fill the quota or the disk, so that only current keys count toward the quota")
	f.Int64Var(&s.QuotaUserBytes, "quota-user-bytes", 0, "storage quota per user, in `bytes`; it counts all keys that the user has write access to, including old versions; exceeding the quota blocks only that user's writes; 0 disables the quota")
	f.UintVar(&s.MaxRequestBytes, "max-request-bytes", s.MaxRequestBytes, "maximum request size in `bytes`")
	f.UintVar(&s.MaxTxnOps, "max-txn-ops", s.MaxTxnOps, "maximum `number` of operations in a transaction")
	f.Uint32Var(&s.MaxConcurrentStreams, "max-concurrent-streams", s.MaxConcurrentStreams, "maximum `number` of streams per connection")
	f.Int64Var(&s.MemoryBytes, "memory-bytes", 0, "`bytes` of memory that keelson may use; a negative value means no limit (default: the cgroup limit, or half of the machine's memory)")
	f.Int64Var(&s.CacheBytes, "cache-bytes", 0, "`bytes` of memory for the value cache; if this flag is unset or 0, the default applies, and unused values expire from the cache (default: up to 33554432, depending on memory; 67108864 without a memory limit)")
	f.Int64Var(&s.ResponseBytes, "response-bytes", 0, "`bytes` of memory for large responses; when this memory is used up, further large responses wait; a negative value means no limit (default 536870912, less on low-memory systems)")
	f.DurationVar(&s.LazySync, "lazy-sync", 0, "`time` for which Kubernetes lease renewals and Events may stay unsynced, such as 1m; this reduces disk wear, but a power cut can lose them; other writes remain durable when acknowledged; no effect except on a single server on SQLite (default: sync every write)")
	f.DurationVar(&c.TimerSlack, "timer-slack", 0, "`time` by which Linux may delay timers to reduce CPU usage (default: 1ms on machines with 2 to 4 processors; otherwise the inherited value, normally 50us)")
}

func (c *Config) compactionFlags(f *pflag.FlagSet) {
	s := &c.Server
	f.StringVar(&s.AutoCompactionMode, "auto-compaction-mode", s.AutoCompactionMode, "`mode` of automatic compaction: periodic (keep a span of time) or revision (keep a number of revisions)")
	f.StringVar(&s.AutoCompactionRetention, "auto-compaction-retention", s.AutoCompactionRetention, "`length` of the past that automatic compaction keeps; in periodic mode, give a duration such as 5m or a number of hours; in revision mode, give a number of revisions; 0 disables automatic compaction; use 0 with kube-apiserver, which runs its own compaction")
	f.DurationVar(&s.HistoryRetention, "history-retention", 0, "`time` to keep compacted versions, including deleted Secrets; only keelson's own commands can read this history; 0 deletes the history; if you remove this flag, the history continues for one more retention period (default: no history)")
	f.Int64Var(&s.HistoryMaxBytes, "history-max-bytes", s.HistoryMaxBytes, "`bytes` of disk space for the compressed history; at this limit, or when the disk is nearly full, versions of noisy objects are dropped first, and then the oldest")
	f.BoolVar(&s.HistoryEvents, "history-events", false, "also keep Kubernetes Events and Leases in the history")
}

func (c *Config) backupFlags(f *pflag.FlagSet) {
	b := &c.Server.Backup
	f.StringVar(&b.Schedule, "snapshot-schedule", "", "backup `schedule`: five cron fields, @hourly, @daily or @every 6h; times are local unless the schedule starts with a zone, such as CRON_TZ=Europe/Berlin (default none)")
	f.StringVar(&b.Dir, "snapshot-dir", "", "`location` of backups: a directory or s3://bucket/prefix (default <data-dir>/snapshots)")
	f.StringVar(&b.Retention, "snapshot-retention", b.Retention, "`number` of backups to keep, or a duration such as 30d or 72h; 0 keeps all backups")
	f.StringVar(&b.S3Endpoint, "snapshot-s3-endpoint", "", "`URL` of the S3-compatible server; credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or from AWS's configuration files (default AWS_ENDPOINT_URL_S3; if that is unset, Amazon S3)")
	f.StringVar(&b.S3Region, "snapshot-s3-region", "", "`name` of the bucket's region (default AWS_REGION; if that is unset, keelson detects the region on AWS, and uses us-east-1 elsewhere)")
	f.StringVar(&b.S3CAFile, "snapshot-s3-ca-file", "", "CA `file` for verifying the S3 server's certificate (default: the system's CAs and AWS_CA_BUNDLE)")
	f.BoolVar(&b.S3PathStyle, "snapshot-s3-path-style", false, "put the bucket in the URL path instead of the host name")
	f.BoolVar(&b.S3HostStyle, "snapshot-s3-host-style", false, "put the bucket in the host name, which is the default only for Amazon, Google and Alibaba")
	f.StringVar(&b.S3EnvFile, "snapshot-s3-env-file", "", "`file` with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, and optionally the variables for the endpoint and the region")
}

func (c *Config) continuousFlags(f *pflag.FlagSet) {
	b := &c.Server.Backup
	f.StringVar(&b.Continuous, "continuous-backup", "", "`location` of the continuous backup: a directory or s3://bucket/prefix; the --snapshot-s3 flags also apply to this bucket (default none)")
	f.DurationVar(&b.ContinuousInterval, "continuous-backup-interval", b.ContinuousInterval, "`time` that a change may wait before it is written to the continuous backup")
	f.DurationVar(&b.ContinuousLazyInterval, "continuous-backup-lazy-interval", b.ContinuousLazyInterval, "`time` that a low-priority change may wait before it is written to the continuous backup; changes to etcd leases, Kubernetes Events and Kubernetes Leases have low priority")
	f.DurationVar(&b.ContinuousRetention, "continuous-backup-retention", b.ContinuousRetention, "how far back in `time` you can restore from the continuous backup")
	f.DurationVar(&b.ContinuousMaxLag, "continuous-backup-max-lag", 0, "`time` by which the continuous backup may be late before "+
		"writes are refused (default: 1m with --restore-if-empty if the data is in memory or an emptyDir; otherwise no limit)")
	f.BoolVar(&b.RestoreIfEmpty, "restore-if-empty", false, "if the server has no data, restore the newest intact backup, continuous or snapshot; do not start while a newer one cannot be read")
	f.StringVar(&b.RestoreOrigin, "restore-origin", "", "`whose` backups --restore-if-empty may restore: own for only this machine's, "+
		"or any; never those of a server that still runs (default own)")
	f.StringVar(&b.MachineName, "machine-name", "", "`name` that identifies this machine in backups; it must be unique to the machine and its replacements (default: the host name, machine ID and network adapters together)")
	f.Var((*keysValue)(&b.EncryptTo), "backup-encrypt-to", "public `keys`, in the format of the age tool, for encrypting the continuous backup and scheduled snapshots; give a comma-separated list of keys (age1…) or key files (default none)")
	f.StringVar(&b.IdentityFile, "backup-identity-file", "", "`file` with the private keys that decrypt backups, in the format of the age tool")
	f.StringVar(&b.S3SSE, "snapshot-s3-sse", "", "`kind` of server-side encryption to request: AES256, aws:kms or aws:kms:KEY-ID (default: the bucket's setting)")
}

func (c *Config) diagnosticFlags(f *pflag.FlagSet) {
	l := &c.Log
	f.StringVar(&l.Level, "log-level", l.Level, "log `level`: debug, info, warn, error, panic or fatal")
	f.StringVar(&l.Format, "log-format", l.Format, "log `format`: json, console or auto; auto selects console on a terminal, and json elsewhere")
	listVar(f, &l.Outputs, "log-outputs", "where to write the log: stderr, stdout or `files`")
	f.DurationVar(&c.Server.WarningUnaryRequestDuration, "warning-unary-request-duration", c.Server.WarningUnaryRequestDuration, "log a request that takes longer than this `time`; 0 disables this logging")
	f.Var((*metricsValue)(&c.Server.ExtensiveMetrics), "metrics", "`detail` of the metrics: basic, or extensive to add a latency histogram per method")
	f.StringVar(&c.Server.HeartbeatURL, "heartbeat-url", "", "secret `URL` to call every minute while keelson finds no problem, "+
		"so that a service such as Healthchecks or Uptime Kuma alerts you when the calls stop; unrelated to --heartbeat-interval")
	f.BoolVar(&c.Server.EnablePprof, "enable-pprof", false, "serve /debug/pprof/ on the client and metrics URLs")
	t := &c.Server.Tracing
	f.BoolVar(&t.Enable, "enable-distributed-tracing", false, "send traces of requests to an OpenTelemetry collector")
	f.StringVar(&t.Address, "distributed-tracing-address", t.Address, "`host:port` of the collector, for OTLP over gRPC without TLS")
	f.StringVar(&t.ServiceName, "distributed-tracing-service-name", t.ServiceName, "`name` of the service in traces; use the same name on all servers")
	f.StringVar(&t.InstanceID, "distributed-tracing-instance-id", "", "unique `name` of this server in traces (default none)")
	f.IntVar(&t.SamplingRate, "distributed-tracing-sampling-rate", 0, "`number` of requests per million to trace; a request is always traced if its client, such as kube-apiserver, is tracing it")
}
