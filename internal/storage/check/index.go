package check

import (
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// index has the keys, leases and alarms that a server would have, and notes
// contradictions between them.
type index struct {
	*Checker
	records *records

	keys   map[string]key
	leases map[int64]int64 // the seq of each grant
	alarms map[alarm]struct{}
	auth   auth.State

	// suspects are damage unless they are at or below the compact revision, which is
	// known only at the end.
	suspects []suspect
	jumps    []jump
}

// jump is a gap between two revisions: there are no records of the revisions in between.
type jump struct{ from, to int64 }

// key is the newest version of a key.
type key struct {
	seq, main       int64
	create, version int64
	lease           int64
	deleted         bool
	doubtful        bool // one of its versions could not be decoded
}

type alarm struct {
	member uint64
	alarm  int32
}

// suspect is kept small: in a restored snapshot every key may be one, until the
// compaction record at the end.
type suspect struct {
	what            suspicion
	key             string
	seq             int64
	revision, last  eventlog.Revision
	create, version int64
}

type suspicion uint8

const (
	partMissing   suspicion = iota // a part of a transaction is missing
	beforeMissing                  // earlier versions are missing
	nothingGone                    // a deletion of a key that did not exist
)

func (s *suspect) finding() (Kind, string) {
	switch s.what {
	case partMissing:
		return KindOrder, fmt.Sprintf("revision %v of key %q follows revision %v: a part of a transaction is missing", s.revision, s.key, s.last)
	case beforeMissing:
		return KindIndex, fmt.Sprintf("key %q has version %d, created at revision %d, but its earlier versions are missing", s.key, s.version, s.create)
	default:
		return KindIndex, fmt.Sprintf("key %q is deleted at revision %v, but did not exist", s.key, s.revision)
	}
}

func newIndex(c *Checker, rs *records) *index {
	return &index{Checker: c, records: rs, keys: make(map[string]key), leases: make(map[int64]int64), alarms: make(map[alarm]struct{})}
}

// lost notes that a record could not be decoded. Its key may be damaged, too.
func (ix *index) lost(name []byte) {
	k := ix.keys[string(name)]
	k.doubtful = true
	ix.keys[string(name)] = k
}

// suspect notes something that only a compaction can explain. last is the previous
// revision.
func (ix *index) suspect(what suspicion, r *eventlog.Record, last eventlog.Revision) {
	ix.suspects = append(ix.suspects, suspect{
		what: what, key: string(r.Key), seq: r.Seq, revision: r.Revision, last: last, create: r.CreateRevision, version: r.Version,
	})
}

// jumped notes that there are no records of the revisions between two.
func (ix *index) jumped(from, to int64) { ix.jumps = append(ix.jumps, jump{from, to}) }

func (ix *index) add(r *eventlog.Record) {
	switch r.Kind {
	case eventlog.KindPut:
		ix.put(r)
	case eventlog.KindDelete:
		ix.remove(r)
	case eventlog.KindLeaseGrant:
		if earlier, ok := ix.leases[r.Lease]; ok && ix.leftover(earlier, r.Seq) {
			ix.Found(KindLeftover, where(earlier), "lease %x is granted again by record %d, but its revoke is gone", r.Lease, r.Seq)
		} else if ok {
			ix.Found(KindLease, where(r.Seq), "lease %x is granted, but exists already", r.Lease)
		}
		if r.Lease == 0 || r.TTL <= 0 {
			ix.Found(KindLease, where(r.Seq), "lease %x is granted for %d s", r.Lease, r.TTL)
		}
		ix.leases[r.Lease] = r.Seq
	case eventlog.KindLeaseRevoke:
		if _, ok := ix.leases[r.Lease]; !ok && ix.records.complete() {
			ix.Found(KindLease, where(r.Seq), "lease %x is revoked, but does not exist", r.Lease)
		}
		delete(ix.leases, r.Lease)
	case eventlog.KindAlarmRaise:
		if _, ok := ix.alarms[alarm{r.Member, r.Alarm}]; ok {
			ix.Found(KindAlarm, where(r.Seq), "alarm %d of member %x is raised, but it was raised already", r.Alarm, r.Member)
		}
		ix.alarms[alarm{r.Member, r.Alarm}] = struct{}{}
	case eventlog.KindAlarmDisarm:
		if _, ok := ix.alarms[alarm{r.Member, r.Alarm}]; !ok && ix.records.complete() {
			ix.Found(KindAlarm, where(r.Seq), "alarm %d of member %x is disarmed, but was not raised", r.Alarm, r.Member)
		}
		delete(ix.alarms, alarm{r.Member, r.Alarm})
	case eventlog.KindCompact:
		if r.Revision.Main < 1 {
			ix.Found(KindCompact, where(r.Seq), "it compacts up to revision %d", r.Revision.Main)
		}
	default:
		if err := ix.auth.Apply(r, func(int64) {}); err != nil {
			ix.Damaged(KindAuth, where(r.Seq), err)
		}
	}
}

// finishAuth finds users with roles that do not exist. If somebody adds such a role
// later, these users get its rights.
func (ix *index) finishAuth() {
	users := ix.auth.Users()
	for _, name := range users {
		u, _ := ix.auth.User(name)
		for _, role := range u.Roles {
			if _, ok := ix.auth.Role(role); !ok && role != auth.Root {
				ix.Found(KindAuth, fmt.Sprintf("user %q", name), "it has the role %q, which does not exist", role)
			}
		}
	}
	if ix.AuthEnabled = ix.auth.Enabled(); ix.AuthEnabled {
		ix.Note("authentication is enabled: there are %d users and %d roles", len(users), len(ix.auth.Roles()))
	}
}

// complete reports whether all records up to here exist and could be decoded.
func (rs *records) complete() bool { return rs.n == rs.prev && rs.at == rs.prev && rs.bad() == 0 }

// bad returns the number of damaged headers.
func (rs *records) bad() (n int) {
	for i := range rs.Findings {
		if rs.Findings[i].Kind == KindHeader {
			n++
		}
	}
	return n
}

func (ix *index) put(r *eventlog.Record) {
	k, known := ix.keys[string(r.Key)]
	next := key{seq: r.Seq, main: r.Revision.Main, create: r.CreateRevision, version: r.Version, lease: r.Lease}
	ix.keys[string(r.Key)] = next
	created := r.Version == 1 && r.CreateRevision == r.Revision.Main
	skips := known && !k.deleted && (r.Version != k.version+1 || r.CreateRevision != k.create)
	switch {
	case r.Version < 1 || r.CreateRevision < 1 || r.CreateRevision > r.Revision.Main || r.Version == 1 && !created:
		ix.Found(KindIndex, where(r.Seq), "key %q has version %d and create revision %d at revision %v", r.Key, r.Version, r.CreateRevision, r.Revision)
	case k.doubtful:
	case skips && ix.leftover(k.seq, r.Seq):
		ix.Found(KindLeftover, where(k.seq), "version %d of key %q is stored, but the change that replaced it is gone", k.version, r.Key)
	case skips:
		ix.Found(KindIndex, where(r.Seq), "key %q has version %d, created at revision %d, after version %d, created at revision %d (record %d)",
			r.Key, r.Version, r.CreateRevision, k.version, k.create, k.seq)
	case !created && (!known || k.deleted):
		ix.suspect(beforeMissing, r, eventlog.Revision{})
	}
}

func (ix *index) remove(r *eventlog.Record) {
	k, known := ix.keys[string(r.Key)]
	ix.keys[string(r.Key)] = key{seq: r.Seq, main: r.Revision.Main, deleted: true}
	if !k.doubtful && (!known || k.deleted) {
		ix.suspect(nothingGone, r, eventlog.Revision{})
	}
}

// effectOf describes the effect of an alarm.
func effectOf(kind pb.AlarmType) string {
	switch kind {
	case pb.AlarmType_NOSPACE:
		return "writes are refused until there is space and the alarm is disarmed"
	case pb.AlarmType_CORRUPT:
		return "reads and writes are refused, because the data of the nodes differed: check each node, and remove the one that differs before you disarm the alarm"
	}
	return "this version of keelson does not know this alarm"
}

// finish checks what depends on the whole log.
func (ix *index) finish(compacted int64) {
	for i := range ix.suspects {
		if s := &ix.suspects[i]; s.revision.Main > compacted {
			kind, problem := s.finding()
			ix.Found(kind, where(s.seq), "%s, and no compaction explains this: the newest one is up to revision %d", problem, compacted)
		}
	}
	jumps := slices.DeleteFunc(ix.jumps, func(j jump) bool { return j.to-1 <= compacted })
	if n := len(jumps); n > 0 {
		ix.Note("some revisions have no records, such as those between %d and %d (%d gaps): an import from kine leaves such gaps", jumps[0].from, jumps[0].to, n)
	}
	for name, k := range ix.keys {
		if k.deleted || k.seq == 0 {
			continue
		}
		ix.Keys++
		if _, ok := ix.leases[k.lease]; k.lease != 0 && !ok {
			ix.Found(KindLease, where(k.seq), "key %q is attached to lease %x, which does not exist", name, k.lease)
		}
	}
	ix.keepOld()
	ix.Leases = int64(len(ix.leases))
	ix.finishAuth()
	for a := range ix.alarms {
		ix.Note("the alarm %v of member %x is raised: %s", pb.AlarmType(a.alarm), a.member, effectOf(pb.AlarmType(a.alarm)))
	}
}
