package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/backup/protection"
	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/base/units"
)

// The limits beyond which there is a problem. docs/status.md lists them.
const (
	quotaPercent      = 80
	certificateNotice = 14 * day
	backupGrace       = time.Hour
	firstBackupGrace  = 5 * time.Minute
	shippingLag       = time.Minute
	restoreCheckAge   = 2 * day

	day = 24 * time.Hour
)

// Judge adds the problems, warnings, notes and the verdict to the facts. Call it once.
func (r *Report) Judge() {
	if r.Nodes == nil {
		r.Nodes = []Node{} // not null in JSON
	}
	r.tellApart()
	r.adoptWarnings()
	slices.SortStableFunc(r.Nodes, func(a, b Node) int { return cmp.Compare(a.Label(), b.Label()) })
	if r.Datastore == Cluster {
		r.judgeCluster()
		r.judgeLinks()
		r.judgeSlowLinks()
	} else if up := r.count(func(n *Node) bool { return n.Serving }); r.Datastore != "" && up > 0 {
		r.Tolerates = new(up - 1)
	}
	for i := range r.Nodes {
		r.judgeState(&r.Nodes[i])
		r.judgeDifference(&r.Nodes[i])
		r.judgeCrashLoop(&r.Nodes[i])
		r.judgeResources(&r.Nodes[i])
		r.judgeMemory(&r.Nodes[i])
		r.judgeRetention(&r.Nodes[i])
		r.judgeLazySync(&r.Nodes[i])
		r.judgeHeartbeat(&r.Nodes[i])
		r.judgeSettings(&r.Nodes[i])
		r.judgeSocket(&r.Nodes[i])
		r.judgeClients(&r.Nodes[i])
		r.judgeLockout(&r.Nodes[i])
	}
	r.judgeClocks()
	r.judgeSpace()
	r.judgeProtection()
	r.judgeLocations()
	r.judgeOrigin() // first, because its advice can replace the data
	r.judgePurges()
	r.judgeBackups()
	r.judgeContinuous()
	r.judgeExposure()
	r.addNotes()
	switch {
	case slices.ContainsFunc(r.Problems, func(p Problem) bool { return !p.Unknown }):
		r.Verdict = Unhealthy
	case len(r.Problems) > 0 || len(r.Nodes) == 0:
		r.Verdict = Unknown
	default:
		r.Verdict, r.Problems = OK, []Problem{}
	}
}

// tellApart extends the labels that several nodes share.
func (r *Report) tellApart() {
	labels := make(map[string]int)
	for _, n := range r.Nodes {
		labels[n.Label()]++
	}
	for i := range r.Nodes {
		if n := &r.Nodes[i]; labels[n.Label()] > 1 {
			n.which = cmp.Or(strings.Join(n.PeerURLs, ","), n.ID)
		}
	}
}

func (r *Report) count(is func(*Node) bool) (count int) {
	for i := range r.Nodes {
		if is(&r.Nodes[i]) {
			count++
		}
	}
	return count
}

// add adds a problem. n may be nil.
func (r *Report) add(code Code, n *Node, text, next string) *Problem {
	p := code.Problem(text, next)
	if n != nil {
		p.Node = n.Label()
	}
	r.Problems = append(r.Problems, p)
	return &r.Problems[len(r.Problems)-1]
}

func (r *Report) judgeCluster() {
	var committed uint64
	for _, n := range r.Nodes {
		committed = max(committed, n.Committed)
	}
	for i := range r.Nodes {
		if n := &r.Nodes[i]; n.State == Up && !r.split(n) {
			n.Lag = new(committed - min(committed, n.Applied))
		}
	}
	r.judgeTokens()
	r.judgeFormation()
	r.judgeMembers()
	if r.judgeWitness() {
		return
	}
	voters := r.count((*Node).Votes)
	majority := voters/2 + 1
	answering := r.count(func(n *Node) bool { return n.Votes() && n.State == Up })
	unknown := r.count(func(n *Node) bool { return n.Votes() && n.State == Unknown })
	if unknown == 0 {
		sound := r.count((*Node).sound)
		r.Tolerates = new(max(0, sound-majority))
	}
	switch {
	case r.Serving() || voters == 0:
	case answering+unknown < majority:
		r.add(CodeNoMajority, nil, fmt.Sprintf("There is no majority, so writes fail: %d of %d voting nodes answer, and %d are needed.", answering, voters, majority),
			"Start the nodes that are down, with their own data, and check the network between them. "+
				`Only if they are lost for good, run keelson join --recover: see "When the majority is lost for good" in docs/cluster-recovery.md. `+
				"If you have just restored another node, stop this one and run the command that the restore printed.")
	default:
		r.add(CodeNoLeader, nil, "No node confirms a leader, so writes fail.",
			"Run keelson status again: an election takes a few seconds. If this lasts, check that each node reaches the peer URLs of all others.")
	}
}

// judgeFormation finds a rival cluster.
func (r *Report) judgeFormation() {
	if i := slices.IndexFunc(r.Nodes, func(n Node) bool { return r.split(&n) }); i >= 0 {
		other := slices.IndexFunc(r.Nodes, func(n Node) bool { return n.History != 0 && n.History != r.Nodes[i].History })
		r.add(CodeOtherHistory, nil, fmt.Sprintf("%s and %s have different histories, so they belong to separate clusters. Either may have the only copy of the data.", r.Nodes[i].Label(), r.Nodes[other].Label()),
			`Keep all data directories, and see "Nodes that started empty" in docs/cluster-recovery.md.`)
	}
	if i := slices.IndexFunc(r.Nodes, func(n Node) bool { return n.Rival != "" }); i >= 0 {
		n := &r.Nodes[i]
		p := r.add(CodeRival, n, fmt.Sprintf("%s has found another cluster (%s), so clients may see different data.", n.Label(), n.Rival),
			"Stop the cluster that is not wanted, and keep its data directories. If both are wanted, correct --join or the other cluster's members.")
		if n.RivalWrites != "" {
			p.Text += " " + n.RivalWrites
			p.Next = "Choose the cluster to keep, by its writes and not by its revision. Stop keelson on all nodes of the other one, " +
				"and run keelson join --rejoin there with an address of the chosen one. That sets their writes aside: " +
				`see "Undo a recovery" in docs/cluster-recovery.md.`
		}
	}
}

// split reports whether another node has a different history than n, as after an empty start of a majority.
func (r *Report) split(n *Node) bool {
	return n.History != 0 && r.count(func(o *Node) bool { return o.History != 0 && o.History != n.History }) > 0
}

// judgeTokens finds two nodes that depend on a connection from before a token file changed.
func (r *Report) judgeTokens() {
	for i, a := range r.Nodes {
		for _, b := range r.Nodes[i+1:] {
			common := slices.ContainsFunc(a.TokenIDs, func(id string) bool { return slices.Contains(b.TokenIDs, id) })
			if !common && len(a.TokenIDs) > 0 && len(b.TokenIDs) > 0 {
				r.add(CodeToken, nil, fmt.Sprintf("%s and %s have no token in common, so they cannot reconnect after a restart.", a.Label(), b.Label()),
					"Copy one node's --token-file to all others. keelson reads it without a restart.")
				return
			}
		}
	}
}

func (r *Report) judgeState(n *Node) {
	name := n.Label()
	switch {
	case n.State == Unknown && r.shared():
		r.add(CodeUnchecked, n, fmt.Sprintf("%s: %s.", name, n.Error),
			"Run keelson status again in 15 seconds. If this lasts, upgrade that instance, or check its log.").Unknown = true
	case n.State == Unknown:
		r.add(CodeUnchecked, n, fmt.Sprintf("%s could not be checked: %s.", name, n.Error),
			"Run keelson status on that node, or add its client URL to --endpoints.").Unknown = true
	case n.State == Down:
		r.judgeDown(n)
	case n.explained():
	case r.Datastore == Cluster && n.Role == "":
		r.add(CodeNotMember, n, name+" is not in its own member list: it has not received the cluster's data yet, or was removed.",
			"Run keelson status on another node. If that lists it, wait until it has the data.")
	case r.moved(n):
		urls := strings.Join(n.MovedTo, ",")
		r.add(CodeMoved, n, fmt.Sprintf("%s seems to have moved to %s, but the other nodes look for it at %s.", name, urls, strings.Join(n.PeerURLs, ",")),
			hints.Moved(n.ID, n.MovedTo, len(n.TokenIDs) > 0))
	case n.Role == Learner && !n.Nonvoter:
		r.add(CodeLearner, n, name+" is a learner: it has no vote, and serves no clients.", r.adviceForLearner(n))
	case n.Serving, r.Datastore == Cluster && !r.Serving(), r.split(n): // the cluster's problem covers it
	case r.Datastore == Cluster:
		r.add(CodeBehind, n, fmt.Sprintf("%s answers, but cannot serve current data: %s.", name, n.Error),
			"After a restart, wait until it has caught up. Otherwise check its log, its disk, and its network to the leader.")
	case r.shared():
		r.add(CodeDatabase, n, fmt.Sprintf("%s cannot read from the database: %s.", name, n.Error),
			"Start the database if it is down. If it runs, check whether its commits are slow, because reads can wait for them. "+
				"Otherwise fix the cause that the error or the server's log names. "+
				"If other instances work, check this one's link and its MTU. keelson reconnects by itself.")
	default:
		r.add(CodeNotServing, n, fmt.Sprintf("%s answers, but cannot serve current data: %s.", name, n.Error), "Fix the cause that its log names.")
	}
	if n.State == Up && !n.Complete {
		r.add(CodeOlder, n, name+" is an older keelson or another program, and does not report everything.",
			"If it is etcd or kine, no action is needed. If it is keelson, upgrade it to this release: see docs/upgrading.md.").Unknown = true
	}
}

// adviceForLearner begins with what prevents the promotion.
func (r *Report) adviceForLearner(n *Node) string {
	promote := "A node that was started with --join promotes itself. Otherwise run: etcdctl member promote " + n.ID
	if !r.Serving() {
		return "It cannot be promoted until the cluster has a leader, so fix that first. " + promote
	}
	// The witness must leave before a third node votes, and that takes both nodes.
	down := slices.IndexFunc(r.Nodes, func(o Node) bool { return o.Votes() && o.State == Down })
	if down >= 0 && r.withWitness((*Witness).votes) != nil {
		return fmt.Sprintf("It cannot be promoted while %s is down, so first start that node, or remove it if it is gone for good. %s", r.Nodes[down].Label(), promote)
	}
	return promote
}

func (r *Report) judgeDown(n *Node) {
	text, next := fmt.Sprintf("%s does not answer: %s.", n.Label(), n.Error), "Start it, or check the network to it."
	switch cause := n.Cause; {
	case n.Role == Instance:
		next = "Start it, or check its connection to the database, also for large packets (MTU). " +
			"If it is gone for good, or came from a restored dump, it leaves this list after an hour."
	case cause == causeEmpty:
		next = "If it should have data, stop it, and check its --data-dir and that its disk is mounted. Otherwise its log says what it is waiting for."
	case cause == causeSwapped:
		next = "Start each node with its own data directory at its own peer URL, which keelson member list shows."
		if r.Serving() && r.count(func(o *Node) bool { return o.Role == Learner && o.State == Up }) > 0 {
			next += " If its data is lost and the learner is its replacement, run: keelson member remove " + n.ID
		}
		r.add(CodeDown, n, text, next)
		return
	case cause == causeStranger:
		// No advice to remove it: it may be the only node with the data.
		r.add(CodeDown, n, text, `If it runs there, it belongs to a separate cluster, as after an empty start or unequal restores: keep all data directories, `+
			`and see "Nodes that started empty" in docs/cluster-recovery.md. Otherwise start it at its own address. If its address has changed, see its log.`)
		return
	case cause == causeRejected:
		r.add(CodeDown, n, text, "Correct the tokens or peer certificates, if the error names them. The node may be running as part of a healthy majority: ask it for its status.")
		return
	case r.running(n):
		r.add(CodeDown, n, text, "It seems to be running, so ask it for its status. "+checkLink)
		return
	case r.Datastore == Cluster && n.Name == "":
		text = fmt.Sprintf("%s was added with the peer URL %s, but has never started.", n.ID, strings.Join(n.PeerURLs, ","))
	}
	if r.Datastore == Cluster && r.Serving() { // a removal needs a majority
		if r.count(func(o *Node) bool { return len(o.TokenIDs) > 0 }) > 0 {
			next += " If it has a new address, or was reinstalled, run keelson join there, with the address of a member."
		} else if len(n.PeerURLs) > 0 {
			next += fmt.Sprintf(" If its peer URL %s is wrong, run: etcdctl member update %s --peer-urls=URL.", strings.Join(n.PeerURLs, ","), n.ID)
		}
		next += " If it is gone for good, run: keelson member remove " + r.wordFor(n)
	}
	r.add(CodeDown, n, text, next)
}

func (r *Report) judgeResources(n *Node) {
	if n.State != Up {
		return
	}
	const freeSpace = "Enlarge the disk, or remove other programs' files. Never delete files in the data directory."
	switch d := n.Disk; {
	case d == nil:
	case d.Full:
		effect := "writes that need space are refused"
		if r.Datastore == Cluster { // it uses its last space and its reserve while a majority has room
			effect = "that node may stop storing writes at any moment"
		}
		r.add(CodeDiskFull, n, fmt.Sprintf("The disk of %s is full or nearly full, so %s.", n.Label(), effect), freeSpace+" Writes resume by themselves.")
	case d.Free+n.reclaimable() < min(d.Total/5, 1<<30+n.Size): // a snapshot needs the data's size once more
		r.add(CodeDiskLow, n, fmt.Sprintf("The disk of %s has only %s free.", n.Label(), printable.Bytes(d.Free)), freeSpace)
	case n.WALDisk != nil && n.WALDisk.Free < min(n.WALDisk.Total/5, 1<<30+n.Size):
		r.add(CodeDiskLow, n, fmt.Sprintf("The disk with the --wal-dir of %s has only %s free.", n.Label(), printable.Bytes(n.WALDisk.Free)),
			"Enlarge that disk, or remove other programs' files. Never delete files in --wal-dir.")
	case d.Free < min(d.Total/10, 10<<30):
		r.warn(CodeDiskLow, n, "less than 10% of its disk is free, so a kubelet on that disk may evict pods.", freeSpace)
	}
	if n.NoInodes != "" {
		r.add(CodeDiskInodes, n, fmt.Sprintf("The disk with %s on %s has no free inodes, so writes fail once they need a new file.", n.NoInodes, n.Label()),
			"Remove other programs' files from that disk. Never delete keelson's own files.")
	}
	if n.FilesError != "" {
		r.add(CodeFiles, n, fmt.Sprintf("%s still uses its previous certificates or tokens, and may fail to restart: %s.", n.Label(), n.FilesError),
			"Correct that file. keelson reads it without a restart.")
	}
	if n.Refused != "" {
		r.add(CodeCertificateRefused, n, fmt.Sprintf("New connections will refuse the certificate of %s: %s.", n.Label(), n.Refused),
			"Replace that file before you restart any server, or correct the clock if it is wrong. keelson reads the file without a restart.")
	}
	if n.LostIssuer {
		r.add(CodeIssuer, n, "No CA in the --peer-trusted-ca-file of "+n.Label()+" has signed its peer certificate, so the nodes may fail to reconnect.",
			"Add the certificate's CA to that file on every node. keelson reads it without a restart.")
	}
	r.judgeExpiry(n)
	r.judgeProgress(n)
	if n.Damaged > 0 {
		r.add(CodeDamage, n, fmt.Sprintf("%s has found damaged values: reading them fails, and so do its backups.", n.Label()),
			"Follow docs/damage.md: keelson check names the keys and the fix. A restart hides this problem until the values are read again.")
	}
	if at := n.LostWrites; at != nil && r.Time.Sub(*at) < day { // not a problem: no action would clear it
		r.warn(CodeLostWrites, n, "the database lost acknowledged writes in a failover or restore, found "+
			units.Span(r.Time.Sub(*at).Abs())+" ago.", `Check that keelson uses the real primary, and see "Lost writes" in docs/postgres.md.`)
	}
	if at := n.TakenBack; at != nil && r.Time.Sub(*at) < day {
		r.warn(CodeTakenBack, n, "the database took back a deletion or a change of the history in a failover, so the data was loaded again "+
			units.Span(r.Time.Sub(*at).Abs())+" ago.", `Use a synchronous standby: see "Lost writes" in docs/postgres.md.`)
	}
	covered := !n.Serving || slices.Contains(n.FailingJobs, "write") || slices.ContainsFunc(r.Problems, CodeDatabaseSetting.Names)
	if n.WriteError != "" && !covered {
		r.add(CodeWrite, n, fmt.Sprintf("The latest write of %s to the database has failed: %s.", n.Label(), n.WriteError),
			"Fix the cause that the error names. If it names none, check the database for locks, missing privileges and synchronous replicas that are down. This clears with the next write that succeeds.")
	}
	if n.ReadError != "" && n.Serving {
		r.add(CodeRead, n, fmt.Sprintf("%s has failed to read values from the database: %s.", n.Label(), n.ReadError),
			"Fix the cause that the error names. keelson check reads all values. This clears 30 seconds after the last failed read.")
	}
	for _, job := range n.FailingJobs {
		r.add(CodeJob, n, fmt.Sprintf("The background job %s keeps failing on %s.", job, n.Label()),
			`Fix the cause that "a background job keeps failing" names in its log. The job recovers without a restart.`)
	}
}

// lastBackup returns the newest scheduled backup that any node knows of; nil without a schedule.
func (r *Report) lastBackup() (last *Backup) {
	for _, n := range r.Nodes {
		if b := n.Backup; b != nil && (last == nil || b.Last.After(last.Last)) {
			last = b
		}
	}
	return last
}

func (r *Report) judgeBackups() {
	for i := range r.Nodes {
		if n := &r.Nodes[i]; n.Backup != nil && n.Backup.Unconfirmed {
			r.add(CodeBackupUnconfirmed, n, n.Label()+" started with new, empty data, but backups of earlier data exist: it may have lost its data.",
				`If its volume is not mounted, or --data-dir or --datastore is wrong, correct that and restart it. Otherwise delete no backup. `+
					`Restore one with keelson restore, or move them out of --snapshot-dir to keep the new data: `+
					`see "New data beside backups" in docs/backup.md. `+
					n.discardsAll())
			return
		}
	}
	const next = `If the log has "backup failed" or "backups will fail", fix the cause that it names. Otherwise wait for the backup.`
	lacks := slices.IndexFunc(r.Nodes, func(n Node) bool {
		return (n.Role == Lessor || n.Role == Leader) && n.State == Up && n.Complete && n.Backup == nil
	})
	unusable := slices.IndexFunc(r.Nodes, func(n Node) bool { return n.Backup != nil && n.Backup.Unusable })
	switch b := r.lastBackup(); {
	case b == nil:
	case unusable >= 0:
		n := &r.Nodes[unusable]
		r.add(CodeBackup, n, n.Label()+" cannot make backups: its --snapshot-dir does not answer, or refuses writes.",
			`Fix the cause that "backups will fail" names in its log. Backups resume without a restart.`)
	case lacks >= 0 && r.Nodes[lacks].lacks(protection.Snapshots): // reported already
	case lacks >= 0:
		n := &r.Nodes[lacks]
		r.add(CodeBackup, n, n.Label()+" has no --snapshot-schedule, so no scheduled backup is made while it is the "+n.Role+".",
			"Restart it with the same --snapshot-* flags as the other servers.")
	case b.Last.IsZero() && b.Future: // the clock is not set yet, and a backup follows within a minute
	case b.Last.IsZero() && r.Time.Sub(b.First) < firstBackupGrace:
	case b.Last.IsZero():
		r.add(CodeBackup, nil, "Backups are scheduled, but the current data has none yet.", next)
	case !b.Due.IsZero() && r.Time.Sub(b.Due) > backupGrace:
		r.add(CodeBackup, nil, fmt.Sprintf("A backup was due %s ago, and has not been made.", units.Span(r.Time.Sub(b.Due))), next)
	}
}

// shipper returns the node that ships the continuous backup, or else one that could; or nil.
func (r *Report) shipper() (found *Node) {
	for i := range r.Nodes {
		n := &r.Nodes[i]
		if c := n.Continuous; c != nil && (found == nil || c.Conflict || c.Active && !found.Continuous.Conflict) {
			found = n
		}
	}
	return found
}

func (r *Report) judgeContinuous() {
	n := r.shipper()
	if n == nil {
		return
	}
	const code, next = CodeContinuousBackup, `Fix the cause that "the continuous backup fails" names in the log. If it has no such line, wait for the upload.`
	lacks := slices.IndexFunc(r.Nodes, func(o Node) bool { return o.State == Up && o.Complete && o.Continuous == nil })
	if lacks >= 0 && !r.Nodes[lacks].lacks(protection.Continuous) {
		o := &r.Nodes[lacks]
		r.add(code, o, o.Label()+" has no --continuous-backup, so nothing is shipped while it is the leader or lessor.", "Restart it with the same --continuous-backup as "+n.Label()+".")
	}
	r.judgeOverdue(n, next)
	const conflict = "the continuous backup belongs to another server or other data, or needs encryption."
	switch c := n.Continuous; {
	case c.DataLost:
		r.add(code, n, "The store started empty, but its continuous backup has data. Nothing is backed up.",
			"If its volume is not mounted, mount it and restart. If the data is lost, stop all servers and run: keelson restore. "+
				n.discardsAll()+" To keep the new data, set --continuous-backup to an empty location. "+
				`If the backup belongs to other data, follow the error "NOT backed up" in the log.`)
	case c.Conflict && n.Origin != nil && n.Origin.Restored:
		r.add(code, n, "Nothing is backed up: this data was restored, and "+conflict,
			`Do not delete the backup. To keep this data, set --continuous-backup to an empty location, `+
				`or follow the error "NOT backed up" in the log of `+n.Label()+".")
	case c.Conflict:
		r.add(code, n, "Nothing is backed up: "+conflict,
			`Do not delete the backup. Follow the error "NOT backed up" in the log of `+n.Label()+".")
	case !c.Active && r.count(func(o *Node) bool { return o.State == Down && r.running(o) }) > 0: // that node may ship it
	case !c.Active && r.Serving() && lacks < 0:
		r.add(code, nil, "No server ships the continuous backup.", "Give every server the same --continuous-backup. After a start or a failover, wait a few seconds.")
	case !c.Active:
	case c.Vanished:
		r.add(code, n, "The continuous backup has vanished from its location, which now has a new one.",
			"Mount the backup's volume. To accept the loss instead, delete backup-vanished in the location.")
	case c.Unopened:
		r.add(code, n, n.Label()+" has not been able to open the continuous backup, so new changes are not backed up. Earlier backups may be intact.",
			"After a restore, wait a minute: keelson first checks that the previous server has stopped. "+next)
	case !c.Restorable:
		r.add(code, n, "The continuous backup has no full copy, so it cannot be restored yet.", next)
	case c.LagSeconds > shippingLag.Seconds()+c.IntervalSeconds:
		r.add(code, n, fmt.Sprintf("The continuous backup lacks the changes of the last %s.", units.Span(seconds(c.LagSeconds))), next)
	case !c.Checked.IsZero() && r.Time.Sub(c.Checked) > restoreCheckAge:
		r.add(code, n, fmt.Sprintf("No test restore of the continuous backup has passed for %s.", units.Span(r.Time.Sub(c.Checked))),
			`Fix the cause that "maintenance of the continuous backup failed" names in the log.`)
	}
}

// addNotes adds what is worth knowing, but may be intended.
func (r *Report) addNotes() {
	if r.Datastore == "memory" {
		r.warn(CodeUnprotected, nil, "The data is in memory only, and is lost when the server stops.", "")
	}
	if r.Datastore == Cluster && r.count((*Node).Votes) == 2 && r.withWitness(func(*Witness) bool { return true }) == nil {
		r.warn(CodeTwoVoters, nil, "A cluster of two voting nodes stops when either fails.",
			"To change that, add a witness: see docs/two-nodes.md.")
	}
	with := slices.IndexFunc(r.Nodes, func(n Node) bool { return n.NamesWitness != nil && *n.NamesWitness })
	without := slices.IndexFunc(r.Nodes, func(n Node) bool { return n.NamesWitness != nil && !*n.NamesWitness })
	if with >= 0 && without >= 0 && r.count((*Node).Votes) > 2 {
		r.Notes = append(r.Notes, fmt.Sprintf("%s has --witness, but %s does not. If the cluster shrinks to two nodes, it uses a witness only if both have the same --witness.",
			r.Nodes[with].Label(), r.Nodes[without].Label()))
	}
	versions, names := make(map[string]bool), make(map[string]int)
	for _, n := range r.Nodes {
		versions[n.Version] = true
		r.Notes = append(r.Notes, n.Departures...)
		if names[n.Name]++; names[n.Name] == 2 && n.Name != "" && r.Datastore == Cluster {
			r.Notes = append(r.Notes, fmt.Sprintf("Several members are named %s. Remove one that was replaced, or restart one with another --name.", n.Name))
		}
	}
	if delete(versions, ""); len(versions) > 1 {
		r.Notes = append(r.Notes, "The servers run different versions of keelson.")
	}
}
