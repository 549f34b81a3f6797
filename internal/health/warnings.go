package health

import (
	"slices"
	"strings"
)

// warningFrom begins the note for a warning about one server.
const warningFrom = "Warning from "

// warn adds a warning, and its note. If n is not nil, text continues a sentence about that server.
func (r *Report) warn(code Code, n *Node, text, next string) {
	w := code.Problem(text, next)
	if n != nil {
		w.Node, w.Text = n.Label(), warningFrom+n.Label()+": "+text
	}
	r.Warnings = append(r.Warnings, w)
	r.Notes = append(r.Notes, w.Note())
}

// Note returns a warning as it is among the notes.
func (p Problem) Note() string { return strings.TrimSpace(p.Text + " " + p.Next) }

// noteWarnings adds a server's warnings about its database; see adoptWarnings.
func (r *Report) noteWarnings(self *Node, warnings []string) {
	for _, warning := range warnings {
		r.Notes = append(r.Notes, warningFrom+self.Label()+": "+warning+".")
	}
}

// adoptWarnings lists the warnings about a shared database, which servers send as notes.
func (r *Report) adoptWarnings() {
	for _, note := range r.Notes {
		if strings.HasPrefix(note, warningFrom) {
			r.Warnings = append(r.Warnings, CodeDatabaseSetting.Problem(note, ""))
		}
	}
}

// judgeExposure warns if one dead disk would lose everything, or if a cluster has no backup at all.
func (r *Report) judgeExposure() {
	if r.shared() || !r.Serving() || r.reach() == nil {
		return
	}
	elsewhere := func(b restorable) bool { return !b.BesideData }
	mayBackUp := func(n *Node) bool { return n.Backup != nil || n.Continuous != nil || !n.Complete }
	next := "Set --continuous-backup, or --snapshot-schedule and --snapshot-dir, to a bucket or another disk: see docs/backup.md."
	switch n := &r.Nodes[0]; {
	case len(r.Nodes) == 1 && !slices.ContainsFunc(r.restorable(), elsewhere):
		if n.Backup != nil && !n.Backup.BesideData || n.Continuous != nil && !n.Continuous.BesideData {
			next = "This clears with the first backup."
		}
		r.warn(CodeUnprotected, n, "every copy of the data is on one disk.", next)
	case r.Datastore == Cluster && r.count(mayBackUp) == 0:
		r.warn(CodeUnprotected, nil, "The cluster has no backup, and a wrong deletion reaches every node.", next)
	}
}

// judgeHeartbeat only warns, because a problem would stop the calls that clear it.
func (r *Report) judgeHeartbeat(n *Node) {
	if n.HeartbeatError != "" {
		r.warn(CodeHeartbeat, n, "it cannot call its --heartbeat-url: "+n.HeartbeatError+".",
			"Check the network, and that this is the URL for pings and needs no login. This clears with the next call that succeeds.")
	}
}

func (r *Report) judgeSettings(n *Node) {
	for _, warning := range n.Settings {
		r.warn(CodeSetting, n, warning+".", "")
	}
}

// SocketAdvice is the next step for CodeSocket.
const SocketAdvice = "Fix that cause, and keelson creates the socket within seconds. If systemd provides its directory, restart keelson."

func (r *Report) judgeSocket(n *Node) {
	if n.LostSocket != "" {
		r.add(CodeSocket, n, n.Label()+" has lost the file of a unix socket, so nobody can connect there: "+n.LostSocket+".", SocketAdvice)
	}
}

func (r *Report) judgeLazySync(n *Node) {
	if n.LazyDegraded {
		r.warn(CodeLazySync, n, "/dev/shm has run out of space, so --lazy-sync does not spare the disk.",
			"Free 8 MiB there, but delete no file named keelson-*. If this has not cleared a minute later, restart keelson.")
	}
}

// wholeHistory returns a cluster node whose history has no break and reaches furthest back, or nil.
func (r *Report) wholeHistory() (best *Node) {
	for i, n := range r.Nodes {
		if r.Datastore == Cluster && n.Archive != nil && !n.Archive.Oldest.IsZero() && !n.Archive.Gap &&
			(best == nil || n.Archive.Oldest.Before(best.Archive.Oldest)) {
			best = &r.Nodes[i]
		}
	}
	return best
}

// judgeRetention warns if the history or the backups last shorter or longer than their settings say.
func (r *Report) judgeRetention(n *Node) {
	const (
		short  = "the history has given up edits or deleted objects before its retention has passed, because "
		clears = " This clears when they would have expired."
	)
	switch a := n.Archive; {
	case a == nil:
	case a.DiskLow:
		r.warn(CodeHistoryShort, n, short+"the disk was short of space.", "Enlarge the disk, or remove other programs' files."+clears)
	case a.Full:
		r.warn(CodeHistoryShort, n, short+"it was full.", "Raise --history-max-bytes; keelson top --writes shows what fills it."+clears)
	case a.Gap && r.wholeHistory() != nil:
		other := r.wholeHistory().Label()
		r.warn(CodeHistoryGap, n, "it lacks the earlier part of the history, which "+other+" has.",
			"Do not replace "+other+" until this node has copied it. If "+other+" runs an older keelson, upgrade it in place.")
	case a.Gap && r.Datastore == Cluster && len(r.Nodes) > 1:
		r.warn(CodeHistoryGap, n, "no running node has the versions from the earlier part of the history.", "Start any node that is down."+clears)
	case a.Gap:
		r.warn(CodeHistoryGap, n, "the history has a gap, and the versions before it cannot be read.", "Its log names the cause."+clears)
	}
	if b := n.Backup; b != nil && b.DiskLow {
		r.warn(CodeBackupShort, n, "old snapshots are removed before their retention has passed, because their disk is short of space.",
			"Enlarge the disk, or move --snapshot-dir. This clears with the next snapshot that fits.")
	}
	const allow = "Allow keelson to delete there, in S3 with s3:DeleteObject. "
	if b := n.Backup; b != nil && b.Undeletable {
		r.warn(CodeBackupUndeletable, n, "old snapshots cannot be deleted, so they pile up.", allow+"This clears with the next snapshot or restart.")
	}
	if c := n.Continuous; c != nil && c.Active && c.Undeletable {
		r.warn(CodeBackupUndeletable, n, "old parts of the continuous backup cannot be deleted, so they pile up.", allow+"This clears with the next deletion.")
	}
	if n.Backup != nil && n.Backup.Versioned || n.Continuous != nil && n.Continuous.Versioned {
		r.warn(CodeBackupVersioned, n, "the bucket is versioned, so it keeps expired backups and their Secrets.",
			"Add a lifecycle rule that expires noncurrent versions, and allow s3:GetLifecycleConfiguration. This clears within 15 minutes.")
	}
}
