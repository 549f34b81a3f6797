package embed

import (
	"time"

	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/storage/driver"
)

// These sections of Config are defined here, so that go doc shows their fields. The packages that use them have structs with the same
// fields. A conversion keeps the two alike, and for ClusterConfig, TestClusterConfigIsPassedOn does.

// TLS secures https and unixs URLs. The files are read again when they change.
type TLS struct {
	CertFile         string   // --cert-file
	KeyFile          string   // --key-file
	TrustedCAFile    string   // --trusted-ca-file: clients must show a certificate of it
	ClientCertAuth   bool     // --client-cert-auth
	AllowedHostnames []string // --client-cert-allowed-hostname
	MinVersion       string   // --tls-min-version: TLS1.2 or TLS1.3
	MaxVersion       string   // --tls-max-version
	CipherSuites     []string // --cipher-suites: names as in crypto/tls
	CRLFile          string   // --client-crl-file: revoked certificates
	AllowedCNs       []string // --peer-cert-allowed-cn
	Auto             bool     // --auto-tls: make a certificate if CertFile is empty
}

// BackupConfig configures scheduled snapshots and the continuous backup. In a cluster the leader
// makes them. Of several instances on one database, the one that expires leases does.
type BackupConfig struct {
	Schedule  string // --snapshot-schedule: as for cron; empty is never
	Dir       string // --snapshot-dir: a directory or s3://bucket/prefix; <data-dir>/snapshots if empty
	Retention string // --snapshot-retention: a number such as 7, or an age such as 30d

	// What follows is for s3:// only; credentials are AWS's variables and files.
	S3Endpoint  string // --snapshot-s3-endpoint: URL; AWS if empty
	S3Region    string // --snapshot-s3-region
	S3CAFile    string // --snapshot-s3-ca-file
	S3PathStyle bool   // --snapshot-s3-path-style
	S3SSE       string // --snapshot-s3-sse: AES256, aws:kms or aws:kms:KEY-ID

	Continuous             string        // --continuous-backup: a directory or s3://bucket/prefix; empty is off
	ContinuousInterval     time.Duration // --continuous-backup-interval
	ContinuousLazyInterval time.Duration // --continuous-backup-lazy-interval
	ContinuousRetention    time.Duration // --continuous-backup-retention
	RestoreIfEmpty         bool          // --restore-if-empty

	EncryptTo    string // --backup-encrypt-to: age public keys or files of them, separated by commas
	IdentityFile string // --backup-identity-file: age private keys

	RestoreOrigin string // --restore-origin: "any" also restores other machines' backups at startup; "own" if empty
	MachineName   string // --machine-name: identifies the machine in backups; detected if empty

	S3HostStyle bool   // --snapshot-s3-host-style
	S3EnvFile   string // --snapshot-s3-env-file: has AWS variables

	ContinuousMaxLag time.Duration // --continuous-backup-max-lag: 0 is a minute without a volume, and otherwise no limit
}

// The values of ClusterConfig.InitialClusterState.
const (
	ClusterStateNew      = driver.ClusterStateNew
	ClusterStateExisting = driver.ClusterStateExisting
)

// ClusterConfig says how a node takes part in a cluster. It counts if InitialCluster or Join is
// set, or if the data directory already belongs to a node. Fields that begin with Initial
// count only at the first start.
type ClusterConfig struct {
	InitialCluster           string   // --initial-cluster: name=peer-URL,…
	InitialClusterState      string   // --initial-cluster-state: new or existing
	InitialClusterToken      string   // --initial-cluster-token
	InitialAdvertisePeerURLs []string // --initial-advertise-peer-urls: this node's URLs in InitialCluster if empty
	ListenPeerURLs           []string // --listen-peer-urls: the advertised ones if empty

	// DiscoverySRV is a domain whose SRV records name the nodes, instead of
	// InitialCluster (--discovery-srv). DiscoverySRVName is the end of the service's name
	// (--discovery-srv-name).
	DiscoverySRV, DiscoverySRVName string

	// TokenFile holds the secret with which the nodes authenticate each other, instead of
	// PeerTLS (--token-file).
	TokenFile string
	// Join has peer URLs of a cluster to which a new node adds itself (--join). With a
	// ClusterSize, that many new nodes create the cluster if there is none (--cluster-size).
	// The cluster's size follows a change of the highest ClusterSize among its members.
	Join        []string
	ClusterSize int

	// Witness is the directory or s3:// URL of the record that is the third vote of two nodes,
	// or "none" to remove it (--witness). It counts if both nodes have the same.
	Witness string

	// WALDir is a directory on another disk for the write-ahead log of Raft (--wal-dir).
	WALDir string

	HeartbeatInterval time.Duration // --heartbeat-interval
	ElectionTimeout   time.Duration // --election-timeout
	SnapshotCount     uint64        // --snapshot-count

	// CorruptCheckTime is how often the leader compares the data of all nodes with its
	// own (--corrupt-check-time); 0 means never.
	CorruptCheckTime time.Duration
	// InitialCorruptCheck stops a node shortly after its start if its data differs from
	// that of the other nodes (--feature-gates=InitialCorruptCheck=true).
	InitialCorruptCheck bool

	// AnyReconfig lets members be added and removed even if the nodes have not been
	// connected for long (--strict-reconfig-check=false).
	AnyReconfig bool

	// ForceNewCluster makes this node the only one of its cluster (--force-new-cluster).
	// Writes that only the other nodes had are lost.
	ForceNewCluster bool

	// PeerTLS secures peer URLs with https (--peer-cert-file and so on). Its
	// AllowedHostnames are those of --peer-cert-allowed-hostname.
	PeerTLS TLS
}

// Internal is for keelson's own commands and tests. Leave it zero: it may change in any release.
type Internal struct {
	Host     system.Host      // the machine on which the server runs; only the simulation has others than this one
	Now      func() time.Time // tells when revisions were written; nil is time.Now, and with the Unix epoch they have no times
	Warnings []string         // found while the settings were read; Judge adds the server's own

	HistoryByPreset bool // nobody has named HistoryRetention, so a longer one that the history has recorded stays

	SizeGenerated bool // keelson has written Cluster.ClusterSize, so it counts only for founding a cluster

	// Shared has the flags, by name, that keelson join copies from this node to a new one.
	Shared map[string]string
	// Inherit, unless nil, gets the leader's Shared before this node joins at peerURL. The node waits while it fails.
	Inherit func(peerURL string, shared map[string]string) error
}

// NodeConfig returns Cluster in the form that keelson's other packages take. It may change in any release.
func (c Config) NodeConfig() driver.ClusterConfig {
	n := c.Cluster
	return driver.ClusterConfig{
		InitialCluster: n.InitialCluster, InitialClusterState: n.InitialClusterState, InitialClusterToken: n.InitialClusterToken,
		InitialAdvertisePeerURLs: n.InitialAdvertisePeerURLs, ListenPeerURLs: n.ListenPeerURLs,
		DiscoverySRV: n.DiscoverySRV, DiscoverySRVName: n.DiscoverySRVName,
		TokenFile: n.TokenFile, Join: n.Join, ClusterSize: n.ClusterSize, Witness: n.Witness, WALDir: n.WALDir,
		HeartbeatInterval: n.HeartbeatInterval, ElectionTimeout: n.ElectionTimeout, SnapshotCount: n.SnapshotCount,
		CorruptCheckTime: n.CorruptCheckTime, InitialCorruptCheck: n.InitialCorruptCheck,
		AnyReconfig: n.AnyReconfig, ForceNewCluster: n.ForceNewCluster, PeerTLS: endpoint.TLSConfig(n.PeerTLS),
		Shared: c.Shared, Inherit: c.Inherit, SizeGenerated: c.SizeGenerated,
	}
}
