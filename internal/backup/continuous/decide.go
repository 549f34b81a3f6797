package continuous

// logMatch says how a server's log relates to the last batch of the newest timeline.
type logMatch int

const (
	logContinues logMatch = iota // the log has that batch
	logUnknown                   // a compaction has removed the batch ID from one of them
	logDiffers                   // the log has another batch at that position, or ends before it
)

// observation is what a server knows about its data and the newest timeline.
type observation struct {
	log      logMatch
	sameData bool // the timeline has this data, though perhaps in another state
	restored bool // a restore or a repair has put this data in the place of the backup's
	chosen   bool // the operator has discarded the data of the timeline for this data
	imported bool // the data has come back from another datastore, with all its writes
	migrated bool // likewise, as a new cluster that succeeds the timeline's data
	written  bool // the data has writes
	shared   bool // other servers have the same log
	gap      bool // the batches that would be shipped next are compacted

	empty    bool // the timeline has no writes
	damaged  bool // its first or last object is
	nameless bool // damage hides the name of its data, and this process has shipped here

	fenced     bool // another server has claimed the backup after this process
	lost       bool // this process has seen the backup get batches that the data lacks
	lostBefore bool // this process or an earlier one has
}

// action is what a server does with a backup.
type action int

const (
	resume  action = iota // continue the newest timeline
	begin                 // begin a timeline
	yield                 // stay out: another server has taken over with other data
	contest               // stay out, unless the backup only has an unused copy of this data
)

// decide returns the action, and the reason that a new timeline would have. The first matching case wins.
func decide(o observation) (action, string) {
	// Servers that share a log supersede each other at every change of leader.
	maybePeer := o.shared && o.sameData && o.log == logUnknown && !o.lost
	continues := o.log == logContinues
	switch {
	case continues && !o.damaged && !o.gap:
		return resume, ""
	case o.fenced && !continues && !maybePeer:
		return yield, ""
	case o.chosen:
		return begin, reasonChosen
	case o.restored:
		return begin, reasonRestored
	case o.damaged && (o.sameData || continues || o.nameless): // or an upload has outlasted an unmount
		return begin, reasonDamaged
	case o.empty: // there is nothing to protect
		return begin, reasonFirst
	case continues, o.sameData && o.log == logUnknown && !o.lostBefore:
		return begin, reasonGap
	case o.sameData && o.imported, o.migrated:
		return begin, reasonImported
	case o.sameData && o.written:
		return begin, reasonDiverged
	}
	return contest, reasonDiverged
}

// contender is what a server knows about the holder of the claim that it wants.
type contender struct {
	own      bool // the holder is this server
	sameData bool // it has this data, or a copy
	sameLog  bool // if so, it is no copy: it shares this server's log, or ran in its data directory
	stopped  bool // it is known to have stopped
	answered bool // it has recently shown that it runs
	drill    bool // this data was restored while the backup's server ran
}

type turn int

const (
	claimNow turn = iota
	askFirst
	stayOut
)

func (c contender) turn() turn {
	switch {
	case c.drill:
		return stayOut
	case c.own, c.stopped, c.sameData && c.sameLog:
		return claimNow
	case c.answered:
		return stayOut
	}
	return askFirst
}
