package jobs

import "slices"

// Job names background work in logs, metrics, health checks, profiles and --disable-actions. The names are released.
// Package automatic describes each job, and says how to add one.
type Job string

// The actions.
const (
	SlowLeader     Job = "slow_leader"
	FullLeader     Job = "full_leader"
	DamagedLeader  Job = "damaged_leader"
	StoppingLeader Job = "stopping_leader"
	StuckDuties    Job = "stuck_duties"
	PromoteLearner Job = "promote_learner"
	ReplaceMember  Job = "replace_member"
	NewAddress     Job = "new_address"
	DeletedNode    Job = "deleted_node"
	Rejoin         Job = "rejoin"
	DeadSessions   Job = "dead_sessions"
)

// The other jobs that an operator can notice.
const (
	AutoCompaction   Job = "auto_compaction"
	Backfill         Job = "backfill"
	Backup           Job = "backup"
	Certificates     Job = "certificates"
	CompactEarly     Job = "compact_early"
	ContinuousBackup Job = "continuous_backup"
	BackupKeeper     Job = "backup_keeper"
	CorruptCheck     Job = "corrupt_check"
	DiskSpace        Job = "disk_space"
	FileCheck        Job = "file_check"
	Heartbeat        Job = "heartbeat"
	History          Job = "history"
	HostChoice       Job = "host_choice"
	InheritSettings  Job = "inherit_settings"
	KineWatch        Job = "kine_watch"
	LeaseClaim       Job = "lease_claim"
	LeaseExpiry      Job = "lease_expiry"
	Lineage          Job = "lineage"
	Purge            Job = "purge"
	QuotaAlarm       Job = "quota_alarm"
	Sockets          Job = "sockets"
	Relay            Job = "relay"
	Reopen           Job = "reopen"
	Rivals           Job = "rivals"
	StartupRestore   Job = "startup_restore"
	Witness          Job = "witness"
)

// The jobs of the data path, and those that only observe.
const (
	BackupWatch    Job = "backup_watch"
	CacheExpiry    Job = "cache_expiry"
	Checkpoint     Job = "checkpoint"
	Compaction     Job = "compaction"
	Connections    Job = "connections"
	CrashCount     Job = "crash_count"
	Follow         Job = "follow"
	HistoryCleanup Job = "history_cleanup"
	LeaderWatch    Job = "leader_watch"
	LeaseDeadlines Job = "lease_deadlines"
	Memory         Job = "memory"
	PeerLinks      Job = "peer_links"
	Poll           Job = "poll"
	Prefetch       Job = "prefetch"
	Progress       Job = "progress"
	Raft           Job = "raft"
	Readiness      Job = "readiness"
	SelfCheck      Job = "self_check"
	Serve          Job = "serve"
	SharedFacts    Job = "shared_facts"
	Size           Job = "size"
	Steps          Job = "steps"
	Supervise      Job = "supervise"
	Vacuum         Job = "vacuum"
	Watches        Job = "watches"
	Write          Job = "write"
	WriteBehind    Job = "write_behind"
)

// switchable has the actions, sorted by name.
var switchable = []Job{
	DamagedLeader, DeadSessions, DeletedNode, FullLeader, NewAddress, PromoteLearner, Rejoin, ReplaceMember, SlowLeader,
	StoppingLeader, StuckDuties,
}

// IsAction reports whether --disable-actions can turn j off.
func (j Job) IsAction() bool { return slices.Contains(switchable, j) }

// monitored has the jobs that report their failures to the Monitor, sorted by name.
var monitored = []Job{
	AutoCompaction, Backup, Compaction, CorruptCheck, DeadSessions, Follow, History, HistoryCleanup, LeaseClaim, LeaseDeadlines,
	LeaseExpiry, Poll, Progress, Size, Write,
}
