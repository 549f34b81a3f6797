package clusterspec

import (
	"errors"
	"time"
)

// View is what a command on a machine finds out about the cluster, whether or not the machine's node runs.
type View struct {
	// The node in the data directory.
	Own      Member    // as its Raft log lists it; zero if there is none
	Known    []Member  // all members in that log
	Damage   error     // why that log cannot be used
	Written  time.Time // of its newest write; zero if unknown
	Original string    // where another process answers as that node
	Newer    []string  // members that answer, and have a newer Raft log; only known if nobody leads

	// The process at this machine's peer URL.
	Running, Serving bool
	Empty            bool // it waits for a cluster, and has no data

	// The cluster that answers. It is that of the other machines, if any answers.
	Members  []Member
	Up       []uint64 // on other machines
	Leader   Member   // zero if nobody leads
	Foreign  bool     // Own belongs to another cluster
	Split    []string // the URLs of two other machines that belong to different clusters
	Settings map[string]string

	Reached  []string // the addresses at which members of the leader's cluster answer
	Follower string   // a member that has a majority, although its leader does not answer here

	// Sides are this machine's data and the cluster that answers, or the two clusters of Split.
	Sides [2]Side

	Failure error // why addresses have not answered
	Doubt   error // the same for those that accept connections, and so may run a member
}

// Membership is what a node knows of its cluster's roster. Members are named by their IDs, as etcdctl writes them.
type Membership struct {
	Size      int
	Setting   int      // its --cluster-size, unless keelson has generated that
	Node      string   // its Kubernetes Node, as the leader has last seen it
	Newest    []string // the last to join first
	Ambiguous []string // those that a removal cannot name by their names
	Notes     []string
	KeptOut   []KeptOut
}

// KeptOut is a former member whose machine has asked to join, and was refused. Its JSON form is part of keelson status.
type KeptOut struct {
	Name  string    `json:"name"`
	Why   string    `json:"why"`
	Asked time.Time `json:"asked"`
	Node  string    `json:"node,omitempty"` // its Kubernetes Node, if that exists
}

// SharedSettings are those that a new node takes over from a member. None of them is a secret.
var SharedSettings = []string{
	"witness", "heartbeat-interval", "election-timeout", "corrupt-check-time", "listen-metrics-urls", "disable-actions",
	"quota-backend-bytes", "quota-user-bytes", "max-request-bytes", "max-txn-ops", "compact-early",
	"max-concurrent-streams", "grpc-keepalive-min-time", "grpc-keepalive-interval", "grpc-keepalive-timeout",
	"metrics", "watch-progress-notify-interval", "warning-unary-request-duration",
	"auto-compaction-mode", "auto-compaction-retention", "history-retention", "history-max-bytes", "history-events",
	"snapshot-schedule", "snapshot-dir", "snapshot-retention", "snapshot-s3-endpoint", "snapshot-s3-region",
	"snapshot-s3-path-style", "snapshot-s3-host-style", "snapshot-s3-sse", "snapshot-s3-ca-file", "backup-encrypt-to",
	"continuous-backup", "continuous-backup-interval", "continuous-backup-lazy-interval", "continuous-backup-retention",
	"backup-identity-file", "snapshot-s3-env-file", "auth-token",
}

// RestoreIfEmpty is the setting that a new node turns off if it has to encrypt backups that it cannot decrypt.
const RestoreIfEmpty = "restore-if-empty"

// ErrInherited ends the start of a node that has stored such settings. It must read them, and start again.
var ErrInherited = errors.New("this node has taken over the cluster's settings")

// HasS3Keys is a key of View.Settings if the member has static credentials.
const HasS3Keys = "has-s3-keys"

// NeedsLogin is a key of View.Settings if authentication is on.
const NeedsLogin = "needs-login"

// PilesUp reports whether one more voter, beside those that are down, would leave a cluster that cannot lose a node.
// Replacing machines one at a time would then end without a majority.
func PilesUp(voters, down int) bool {
	spare := voters - down - (voters+1)/2
	return voters >= 3 && down > 0 && spare < 1
}
