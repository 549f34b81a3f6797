package automatic

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

const root = "../.."

var update = flag.Bool("update", false, "write docs/automatic.md")

func read(t *testing.T, pattern string) string {
	t.Helper()
	names, _ := filepath.Glob(filepath.Join(root, pattern))
	var all strings.Builder
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		all.Write(text)
	}
	return all.String()
}

func TestEachJobHasOneRow(t *testing.T) {
	var constants []jobs.Job
	for _, match := range regexp.MustCompile(`Job = "(\w+)"`).FindAllStringSubmatch(read(t, "internal/base/jobs/names.go"), -1) {
		constants = append(constants, jobs.Job(match[1]))
	}
	slices.Sort(constants)
	var rows []jobs.Job
	for _, row := range Table {
		rows = append(rows, row.Job)
	}
	slices.Sort(rows)
	if !slices.Equal(rows, constants) {
		t.Errorf("the rows are %v, but the constants are %v", rows, constants)
	}
}

// twins names the test in which each job meets something harmless that looks like its trigger.
var twins = map[jobs.Job]string{
	jobs.SlowLeader:       "pkg/raftlog TestSlowClusterSimulation",                      // all nodes are slow
	jobs.FullLeader:       "test/cluster TestFullLeaderStays",                           // all disks are full
	jobs.DamagedLeader:    "internal/cluster TestDamagedLeaderSwitch",                   // the damage is on a follower
	jobs.StoppingLeader:   "internal/cluster TestClusterStopsWithoutMajority",           // nobody can take over
	jobs.StuckDuties:      "internal/lease/duty TestHandovers",                          // the work fails on all servers
	jobs.PromoteLearner:   "internal/cluster TestClusterGrows",                          // an operator has added the learner
	jobs.ReplaceMember:    "internal/cluster TestJoinChecksAddress",                     // the member is still running
	jobs.NewAddress:       "internal/cluster TestCopiedAndMovedNode",                    // a copy of the member answers
	jobs.DeletedNode:      "internal/cluster TestDeletedNodesOfRunningMachines",         // the Node comes back
	jobs.Rejoin:           "internal/cluster TestRetiredMachineReturns",                 // a retired machine is switched on
	jobs.DeadSessions:     "internal/storage/sqllog TestLargeRequest",                   // a live server needs long
	jobs.StartupRestore:   "internal/backup TestRestoreIfEmptyWaitsForDataVolume",       // the volume is not mounted yet
	jobs.Lineage:          "internal/simulation TestRegressions",                        // a test restore has run elsewhere
	jobs.Backup:           "internal/backup/scheduled TestClockStepExpiresNothing",      // the clock jumps
	jobs.ContinuousBackup: "internal/backup TestDrillLeavesBackupAlone",                 // a test restore has the same settings
	jobs.BackupKeeper:     "internal/backup/continuous TestClockFarAheadExpiresNothing", // the clock is wrong
	jobs.AutoCompaction:   "internal/store/compactor TestPeriodicRetriesAndRests",       // time passes without writes
	jobs.CompactEarly:     "internal/store TestCompactEarlyKeepsRecentRevisions",        // clients still need the versions
	jobs.History:          "internal/history/archive TestClockStepExpiresNothing",       // the clock jumps
	jobs.Backfill:         "internal/history/archive TestBackfillKeepsPurges",           // the missing versions were purged
	jobs.Purge:            "internal/cli/inspect TestMirroredPurge",                     // the record is another cluster's
	jobs.LeaseExpiry:      "internal/lease TestOnlyTheClockExpires",                     // the wall clock jumps
	jobs.LeaseClaim:       "internal/lease TestTakeover",                                // the database was away
	jobs.DiskSpace:        "internal/storage/space TestAlarm",                           // the space comes back
	jobs.QuotaAlarm:       "internal/cli/status TestStatusOfQuotaAndAlarms",             // somebody else has raised the alarm
	jobs.CorruptCheck:     "internal/cluster TestClusterUncompared",                     // a node does not answer
	jobs.Witness:          "pkg/raftlog TestWitnessSlowPeer",                            // the other node is only slow
	jobs.Relay:            "test/cluster TestSharedStallEndsNoWatch",                    // all nodes stall
	jobs.Rivals:           "internal/cluster TestLeftoverClusterSize",                   // the other node is the stray one
	jobs.InheritSettings:  "internal/cli/serve TestGrow",                                // the node has its own settings
	jobs.HostChoice:       "internal/storage/sqllog/hostselect TestRestartOfNewPrimary", // the primary restarts
	jobs.Reopen:           "pkg/embed TestPostgresTrouble",                              // the database restarts without a loss
	jobs.FileCheck:        "pkg/drivers/sqlite TestFilesTouched",                        // a backup program visits the files
	jobs.KineWatch:        "internal/migrate/takeover TestWatchOutlastsOutage",          // the database is away
	jobs.Sockets:          "pkg/embed TestSocketLeftAlone",                              // another server has the path
	jobs.Certificates:     "internal/net/listen TestHalfWrittenFiles",                   // a renewal is in progress
	jobs.Heartbeat:        "internal/health/ping TestDelivery",                          // a redirect delivers the ping
}

func TestNoticeableJobsHaveTwins(t *testing.T) {
	for _, row := range slices.Concat(actions, noticeable) {
		dir, test, _ := strings.Cut(twins[row.Job], " ")
		if test == "" || !strings.Contains(read(t, dir+"/*_test.go"), "\nfunc "+test+"(") {
			t.Errorf("%s has no test of its harmless twin: %q", row.Job, twins[row.Job])
		}
		if read(t, "docs/"+row.Page) == "" || row.Job.IsAction() != (row.Without != "") {
			t.Errorf("%s lacks its page, or what happens without it", row.Job)
		}
	}
}

const pageHead = `# What keelson does by itself

<!-- Generated by make reference from internal/automatic/table.go. -->
Like etcd, keelson elects a leader and expires leases. It also repairs some faults without waiting for you. This page lists
everything of that kind that you can notice.

## Actions that you can turn off

An *action* moves a role, changes the members or ends a database session. All actions are on by default, because each one ends an
outage or saves a manual step. Each time a server takes an action, it logs one line with the field 'action' and its evidence, and counts
it in 'keelson_automatic_actions_total'. 'keelson status' shows the latest as "Last action". With '-o json', it shows the latest of each
kind since each server started.

If an action misfires, or your own tools should decide, name it in '/etc/keelson/keelson.yaml', and restart keelson. The name 'all' turns
off every action.

'''yaml
disable-actions: [deleted_node, slow_leader]
'''

**Set this on every server.** The setting binds only the server that has it, and any server can become the leader. A node that you add with
'keelson join' inherits it. 'keelson status' lists the actions that are turned off on each server.

| action | when | what happens | while it is off |
|---|---|---|---|
`

const otherJobs = `
## Other jobs

These jobs follow from a setting, or keelson needs them to serve correct data.

| job | when | what happens | setting |
|---|---|---|---|
`

// TestReference: docs/automatic.md has the rows that an operator can notice.
func TestReference(t *testing.T) {
	var want strings.Builder
	want.WriteString(strings.ReplaceAll(pageHead, "'", "`"))
	for _, row := range actions {
		fmt.Fprintf(&want, "| [`%s`](%s) | %s | %s | %s |\n", row.Job, row.Page, row.Trigger, row.Changes, row.Without)
	}
	want.WriteString(otherJobs)
	for _, row := range noticeable {
		if row.Switch == "" {
			row.Switch = "always on"
		}
		fmt.Fprintf(&want, "| [`%s`](%s) | %s | %s | %s |\n", row.Job, row.Page, row.Trigger, row.Changes, row.Switch)
	}
	if *update {
		if err := os.WriteFile(filepath.Join(root, "docs/automatic.md"), []byte(want.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if read(t, "docs/automatic.md") != want.String() {
		t.Error("docs/automatic.md is out of date: run make reference")
	}
}
