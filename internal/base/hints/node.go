package hints

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/shellquote"
)

// Advised is the code of an error that has a Hint.
const Advised advice.Code = "node-advised"

// Hint is what follows a cause. It begins with its separator.
type Hint string

// Errorf returns the cause that format describes, followed by h.
func (h Hint) Errorf(format string, args ...any) error {
	return advice.Hint(Advised.Errorf(format, args...), "%s", h)
}

const (
	damagedNode  = `"A damaged node" in docs/cluster-recovery.md`
	startedEmpty = `"Nodes that started empty" in docs/cluster-recovery.md`
	keepAndRead  = "keep this data directory, and follow " + damagedNode
	unlessLast   = keepAndRead + ": replace the node if the others have a majority; if no other node has the data, "

	// Rejoin is the procedure for a node whose data is damaged or out of date.
	Rejoin = keepAndRead + ": if the other nodes have a majority, remove this node from the cluster, " +
		"and add it again with an empty data directory; if it is the only node, rescue its database"
)

// Files that are damaged or lost.
const (
	Damaged      Hint = ": " + Rejoin
	WrongCopy    Hint = ": put the right one back, or " + Rejoin
	LostWAL      Hint = ": mount its disk, or name its directory with --wal-dir; if the log is lost, " + Rejoin
	LostDatabase Hint = ": put the database back. If it is lost, " + unlessLast + "restore a backup"
	LostRaft     Hint = ": put the directory raft back. If that is lost, " + unlessLast + "rescue its database"
	LostOnlyRaft Hint = ": put the directory raft back. If that is lost, keep this data directory, " +
		`and follow "Rescue the only node" in docs/cluster-recovery.md`
	TruncatedWAL    Hint = ". If this node does not catch up, see " + damagedNode
	DamagedSnapshot Hint = ": see " + damagedNode
)

// Nodes that disagree about their history.
const (
	OtherCluster Hint = ": keep every data directory, and see " + startedEmpty + ". After a restore, the nodes that you missed have the old data: stop them, and restore them too"
	OtherOrigin  Hint = ": keep every data directory, and follow " + startedEmpty
	Conflict     Hint = ". This node may hold the only copy of acknowledged writes, and its data directory must be kept: " +
		`see "Conflicting Raft logs" in docs/cluster-recovery.md`
	LostEntries      Hint = Conflict + ". Then " + Rejoin
	OtherIncarnation Hint = ". Bring the member's data back, or " + Rejoin + ". Only if you meant to restore a backup on every node: " +
		"one was missed, so stop all nodes, and restore the backup on all of them again (docs/restore.md)"
	NotEmpty Hint = ". Keep this directory. To build a cluster from its data, start this node with no other node in --initial-cluster, " +
		"and add the others (docs/cluster.md). To restore a whole cluster, pass --initial-cluster to each restore (docs/restore.md)"
)

// The consequences of forcing a new cluster.
const (
	Forced Hint = "; never start the other nodes again with their data. Writes that only they had are lost. " +
		"Changes to users and roles may be lost as well: review them, and check etcdctl auth status"
	WitnessRevoked Hint = ": if the old cluster still runs, it has no failover until keelson status is run there"
	LeftBehind     Hint = " by --force-new-cluster on another node"
)

// Moved is the advice for member id, which runs at peerURLs although the member list has others.
func Moved(id string, peerURLs []string, hasToken bool) string {
	update := fmt.Sprintf("set ETCDCTL_ENDPOINTS to a node that is serving, and run: etcdctl member update %s --peer-urls=%s",
		id, shellquote.Word(strings.Join(peerURLs, ",")))
	if !hasToken {
		return "Restore its old address, or " + update
	}
	return "On that node, run keelson join with the addresses of the others. " +
		"Without the systemd service, make sure that it is not a copy, " + update
}

// WALFlag is the setting that puts the Raft log on another disk.
const WALFlag = "--wal-dir"

// EtcdWAL is for a location that has etcd's log.
const EtcdWAL Hint = ": import that data with keelson import, or name another directory"

// MoveWAL is for a log at from that the settings expect at to.
func MoveWAL(from, to string) Hint {
	move := "mv " + shellquote.Path(from) + " " + shellquote.Path(filepath.Dir(to)+"/")
	return Hint(": remove the flag, or stop the node and move the log: " + move)
}

// LinkedWAL is for a log of which only the link was moved.
func LinkedWAL(link, target string) Hint {
	return Hint(fmt.Sprintf(". To move the log, stop the node and run: rm %s && mv %s %[1]s", shellquote.Path(link), shellquote.Path(target)))
}

// SharedWAL is for a copied data directory whose link leads to the original's log.
func SharedWAL(link, target string) Hint {
	return Hint(": copy that log too and name the copy with --wal-dir after you delete the link " + link +
		"; or, to give up the original, set --wal-dir=" + shellquote.Word(filepath.Dir(target)))
}
