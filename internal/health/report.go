package health

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
)

// Cluster is the Datastore of a Raft cluster. Others are named by their URL scheme.
const Cluster = "cluster"

// The verdicts of a Report.
const (
	OK        = "ok"
	Unhealthy = "unhealthy"
	Unknown   = "unknown" // also the state of a Node that could not be asked
)

// The states of a Node.
const (
	Up   = "up"
	Down = "down"
)

// The roles of a Node.
const (
	Leader   = "leader"
	Follower = "follower"
	Voter    = "voter" // a leader or follower that has not answered
	Learner  = "learner"
	Single   = "single"
	Lessor   = "lessor" // the instance that expires leases and makes the backups
	Instance = "instance"
)

// Report is the state of a datastore. Its JSON form travels between releases and is the output
// of keelson status, so fields may be added, but not changed.
type Report struct {
	Verdict   string    `json:"verdict,omitempty"`
	Time      time.Time `json:"time"`
	Datastore string    `json:"datastore,omitempty"`
	ClusterID string    `json:"cluster_id,omitempty"`
	SiteID    string    `json:"site_id,omitempty"` // see Reporter.siteID; hidden from tenants
	Via       string    `json:"via,omitempty"`     // ID of the node that has answered

	// Tolerates is how many more servers may fail; nil if that is unknown.
	Tolerates *int `json:"tolerates_failures,omitempty"`

	Nodes    []Node    `json:"nodes"`
	Users    []Usage   `json:"user_quotas,omitempty"`
	Problems []Problem `json:"problems"`
	Warnings []Problem `json:"warnings,omitempty"` // risks that may be intended, or that no action clears at once
	Notes    []string  `json:"notes,omitempty"`    // they include the warnings
}

// Node is a single server, a cluster member, or an instance on a shared database.
type Node struct {
	ID         string   `json:"id,omitempty"`
	Name       string   `json:"name,omitempty"`
	Host       string   `json:"host,omitempty"`     // of an instance
	Hostname   string   `json:"hostname,omitempty"` // of any server; unlike Host, no part of its Label; hidden from tenants
	Endpoint   string   `json:"endpoint,omitempty"` // where the client has asked it, if it has
	PeerURLs   []string `json:"peer_urls,omitempty"`
	ClientURLs []string `json:"client_urls,omitempty"`
	Role       string   `json:"role,omitempty"`
	State      string   `json:"state"`
	Error      string   `json:"error,omitempty"` // why it is not up, or not serving

	Cause advice.Code `json:"cause,omitempty"` // the kind of Error, for a peer that is down

	Serving     bool    `json:"serving"` // a linearizable read has succeeded
	ReadSeconds float64 `json:"read_seconds,omitempty"`
	Complete    bool    `json:"complete"` // it has reported everything that is judged

	UptimeSeconds float64 `json:"uptime_seconds,omitempty"` // of another instance, when it published its facts

	Version     string `json:"version,omitempty"`
	EtcdVersion string `json:"etcd_version,omitempty"`

	Committed uint64  `json:"committed,omitempty"`
	Applied   uint64  `json:"applied,omitempty"`
	Lag       *uint64 `json:"lag,omitempty"` // in Raft entries, or records of a shared database

	Size  int64 `json:"size_bytes,omitempty"`
	InUse int64 `json:"in_use_bytes,omitempty"`
	Quota int64 `json:"quota_bytes,omitempty"` // not positive: none
	Disk  *Disk `json:"disk,omitempty"`

	Keys        *int       `json:"keys,omitempty"`         // only after an empty start beside backups; hidden from tenants
	Live        *int64     `json:"live_bytes,omitempty"`   // the current keys, if only they count toward the quota
	Largest     []Resource `json:"largest,omitempty"`      // only near the quota
	QuotaAlarms []string   `json:"quota_alarms,omitempty"` // the members whose NOSPACE clears by itself

	MemoryNeeded  int64 `json:"memory_needed_bytes,omitempty"`  // only while memory is short
	MemoryAllowed int64 `json:"memory_allowed_bytes,omitempty"` // only if the server plans to use more

	ExpiringClient *ClientCertificate `json:"expiring_client,omitempty"` // the first to expire; hidden from tenants
	RefusedClient  *ClientCertificate `json:"refused_client,omitempty"`  // it could not connect again; hidden from tenants
	LockedOut      bool               `json:"locked_out,omitempty"`      // authentication refuses a kube-apiserver; hidden from tenants

	// Only while authentication is off; hidden from tenants.
	APIServers  []APIServer `json:"api_servers,omitempty"`
	JustStarted bool        `json:"just_started,omitempty"` // so APIServers may lack some
	LockoutRisk string      `json:"lockout_risk,omitempty"` // what turning it on would do; only once there is a user root

	ClockAheadSeconds *float64 `json:"clock_ahead_seconds,omitempty"` // of the database's clock

	Digest  *Digest     `json:"digest,omitempty"`  // only in the facts that an instance publishes
	Differs *Difference `json:"differs,omitempty"` // nil if its keys are the same, or could not be compared

	Alarms       []Alarm              `json:"alarms,omitempty"`
	Certificates map[string]time.Time `json:"certificates,omitempty"` // expiry, by use
	TokenIDs     []string             `json:"token_ids,omitempty"`    // of --token-file; not secret
	FilesError   string               `json:"files_error,omitempty"`  // why its certificate or token files cannot be loaded now
	LostIssuer   bool                 `json:"lost_issuer,omitempty"`  // it no longer trusts the CA of its own peer certificate
	Refused      string               `json:"refused,omitempty"`      // why clients or nodes would refuse its certificate
	WALDisk      *Disk                `json:"wal_disk,omitempty"`     // of --wal-dir
	NoInodes     string               `json:"no_inodes,omitempty"`    // a directory in which it can create no file
	WriteError   string               `json:"write_error,omitempty"`  // why its latest write to a shared database failed
	ReadError    string               `json:"read_error,omitempty"`   // why a recent read of values from a shared database failed
	LostWrites   *time.Time           `json:"lost_writes,omitempty"`  // when it last found that a shared database had lost writes
	TakenBack    *time.Time           `json:"taken_back,omitempty"`   // the same for deletions and changes of the history
	FailingJobs  []string             `json:"failing_jobs,omitempty"`
	Stalled      bool                 `json:"disk_stalled,omitempty"`
	LazyDegraded bool                 `json:"lazy_sync_degraded,omitempty"`
	Damaged      int                  `json:"damaged_values,omitempty"`
	Backup       *Backup              `json:"backup,omitempty"`
	Continuous   *Continuous          `json:"continuous_backup,omitempty"`
	Archive      *Archive             `json:"object_history,omitempty"` // nil if it is off, or if Protection is nil
	Protection   *Protection          `json:"protection,omitempty"`     // nil for an older release
	Origin       *Origin              `json:"origin,omitempty"`         // nil without backups, and for tenants
	Purge        *Purge               `json:"purge,omitempty"`          // nil for an older release
	Witness      *Witness             `json:"witness,omitempty"`

	HeartbeatError string `json:"heartbeat_error,omitempty"` // of the latest call of its --heartbeat-url; hidden from tenants

	Settings   []string `json:"setting_warnings,omitempty"` // as --check-config prints them; hidden from tenants
	LostSocket string   `json:"lost_socket,omitempty"`      // a socket that it cannot create again, and why

	CrashLoop *CrashLoop `json:"crash_loop,omitempty"`

	Progress Progress `json:"progress,omitzero"`

	ClusterSize int    `json:"cluster_size,omitempty"`   // the cluster's, or its --cluster-size until the cluster has a roster
	SizeSetting int    `json:"size_setting,omitempty"`   // its --cluster-size, unless keelson has generated that
	RivalWrites string `json:"rival_writes,omitempty"`   // which side has which writes, after a recovery
	Rival       string `json:"rival,omitempty"`          // how it knows of a rival cluster
	History     uint64 `json:"history,omitempty,string"` // differs if the cluster was founded twice; 0 if unknown

	Nonvoter     bool     `json:"standby,omitempty"`       // a Learner that serves clients while its Kubernetes Node is deleted
	Unreachable  []string `json:"unreachable,omitempty"`   // IDs of the members that it fails to connect to
	Departures   []string `json:"departures,omitempty"`    // the leader's notes on members whose Nodes were deleted
	Newest       []string `json:"newest,omitempty"`        // the members' IDs, the last to join first
	Ambiguous    []string `json:"ambiguous,omitempty"`     // IDs of the members whose names a removal would refuse
	MovedTo      []string `json:"moved_to,omitempty"`      // its own peer URLs, if it was not found at PeerURLs
	NamesWitness *bool    `json:"names_witness,omitempty"` // whether its --witness has a location; nil if unknown

	KubeNode string                `json:"kubernetes_node,omitempty"` // the last that the leader has seen it have
	KeptOut  []clusterspec.KeptOut `json:"kept_out,omitempty"`        // only from the leader

	which string // tells it from a node with the same name
}

// ClientCertificate is the certificate with which a client is connected.
type ClientCertificate struct {
	Subject string    `json:"subject"`
	Expires time.Time `json:"expires"`
	Refusal string    `json:"refusal,omitempty"`
}

// Disk is the file system of a data directory.
type Disk struct {
	Free  int64 `json:"free_bytes"`
	Total int64 `json:"total_bytes"`
	Full  bool  `json:"full"`
}

// Alarm is one of etcd's alarms.
type Alarm struct {
	Type   string `json:"type"`
	Member string `json:"member"`
}

// Backup is what one server knows of the scheduled backups.
type Backup struct {
	Storage
	Last        time.Time `json:"last,omitzero"`
	Due         time.Time `json:"due,omitzero"`   // of the one after Last
	First       time.Time `json:"first,omitzero"` // when the first one is due, unless an attempt has failed
	Unconfirmed bool      `json:"unconfirmed,omitempty"`
	Unusable    bool      `json:"unusable,omitempty"` // the location hangs or refuses writes
	DiskLow     bool      `json:"disk_low,omitempty"` // some were removed early
	Future      bool      `json:"future,omitempty"`   // some are dated after the server's clock, and do not count for Last
}

// Continuous is one server's part in the continuous backup.
type Continuous struct {
	Storage
	Active     bool      `json:"active"`
	Conflict   bool      `json:"conflict,omitempty"`
	DataLost   bool      `json:"data_lost,omitempty"` // the Conflict is that the server started empty
	Vanished   bool      `json:"vanished,omitempty"`
	Unopened   bool      `json:"unopened,omitempty"` // so the server cannot tell whether it is restorable
	Overdue    bool      `json:"overdue,omitempty"`  // so the server refuses writes
	Restorable bool      `json:"restorable"`
	LagSeconds float64   `json:"lag_seconds"`
	Checked    time.Time `json:"checked,omitzero"`

	IntervalSeconds float64 `json:"interval_seconds,omitempty"` // a change may wait this long
}

// Usage is how much of its quota a user has filled in one range of keys.
type Usage struct {
	User  string `json:"user"`
	Key   string `json:"key"`
	Used  int64  `json:"used_bytes"`
	Quota int64  `json:"quota_bytes"`
}

// Problem is something that needs attention.
type Problem struct {
	Code    string `json:"code"`           // see Code; a newer server may send one that is not in the table
	Node    string `json:"node,omitempty"` // its Label
	Text    string `json:"text"`
	Next    string `json:"next_step"`
	Unknown bool   `json:"unknown,omitempty"` // something could not be checked
}

// FormatID writes a member or cluster ID as etcdctl does.
func FormatID(id uint64) string { return strconv.FormatUint(id, 16) }

// Member returns the node for a cluster member that has not been asked yet.
func Member(m *pb.Member) Node {
	n := Node{ID: FormatID(m.ID), Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs, Role: Voter, State: Unknown}
	if m.IsLearner {
		n.Role = Learner
	}
	return n
}

// Label names the node for people.
func (n *Node) Label() string {
	label := cmp.Or(n.Name, n.ID, n.Endpoint)
	if n.Host != "" {
		label = n.Name + "@" + n.Host
	}
	if n.which != "" {
		label += " (" + n.which + ")"
	}
	return label
}

// Votes reports whether the node counts for a cluster's majority.
func (n *Node) Votes() bool { return n.Role == Leader || n.Role == Follower || n.Role == Voter }

// Node returns the node with an ID, or nil.
func (r *Report) Node(id string) *Node {
	if i := slices.IndexFunc(r.Nodes, func(n Node) bool { return n.ID == id }); i >= 0 && id != "" {
		return &r.Nodes[i]
	}
	return nil
}

// Serving reports whether any node has confirmed that its data is current. In a cluster, this
// proves that there is a majority.
func (r *Report) Serving() bool {
	return slices.ContainsFunc(r.Nodes, func(n Node) bool { return n.Serving })
}

// shared reports whether the nodes are instances on one database.
func (r *Report) shared() bool {
	return slices.ContainsFunc(r.Nodes, func(n Node) bool { return n.Role == Instance || n.Role == Lessor })
}
