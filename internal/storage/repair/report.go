package repair

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/check"
)

// AuthOff is the warning for open data that takes the place of data that may have been protected.
const AuthOff = "authentication is off in the resulting data. If it was on before, keep clients away until you have set it up again " +
	"with etcdctl auth enable, and confirm it with etcdctl auth status (docs/auth.md#after-a-restore-or-repair)"

// Report says what a repair has found, kept and lost.
type Report struct {
	DryRun    bool
	Found     []string // the damage
	Corrected []string // records that were recovered from their checksums
	Result    *check.Report

	Kept        int64    // the newest revision that survives
	LostThrough int64    // the revisions after Kept up to this one are lost; 0 if none is known to be
	Unknown     string   // why later writes may be lost; empty if none can be
	Dropped     []string // keys with damaged values, and what became of them
	Raised      int64    // the new revision; 0 if it is unchanged

	Original string   // the directory with the original files; empty if nothing was changed
	Earlier  []string // those of earlier repairs

	lost    map[int64]eventlog.Record // by seq: records that were found after the recovered data
	deletes bool                      // a key is deleted because its newest value is damaged
}

func (p *Report) loses() bool { return len(p.lost) > 0 || p.Unknown != "" || len(p.Dropped) > 0 }

// String returns the report for a terminal, with long lists cut short.
func (p *Report) String() string { return p.text(check.MaxFindings) }

// text returns the report with at most limit items in each list.
func (p *Report) text(limit int) string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	list := func(label string, items []string) {
		for _, item := range items[:min(len(items), limit)] {
			line("%s: %s", label, item)
		}
		if len(items) > limit {
			line("%s: %d more", label, len(items)-limit)
		}
	}
	list("found", p.Found)
	list("corrected", p.Corrected)
	keys, others := p.lostRecords()
	if p.LostThrough > 0 {
		line("lost: revisions %d to %d", p.Kept+1, p.LostThrough)
	}
	list("lost", keys)
	list("lost", others)
	list("lost", p.Dropped)
	if p.Unknown != "" {
		line("unknown: whether revisions after %d, or changes to leases, users and roles, are lost: %s", max(p.Kept, p.LostThrough), p.Unknown)
	}
	for _, f := range p.Result.Findings {
		line("remains: %s; %s", describe(f), f.Advice)
	}
	if len(p.Found) == 0 && p.Raised == 0 {
		list("an earlier repair left its report and the original files in", p.Earlier)
		list("note", p.Result.Notes) // one may say that the count omits the journal
		line("nothing to repair: revision %d, %d keys", p.Result.Revision, p.Result.Keys)
		return b.String()
	}
	switch {
	case p.loses():
	case p.Raised > 0: // --bump-revision is for losses that leave no trace, as in the copy of a node's database
		line("unknown: whether writes after revision %d are lost: these files show no loss, but cannot show writes that only a node's Raft log or a lost file had", p.Kept)
	default:
		line("nothing is lost")
	}
	line("kept: %d keys and %d leases, as of revision %d", p.Result.Keys, p.Result.Leases, p.Kept)
	if p.Raised > 0 {
		line("new revision: %d, marked as compacted, so that clients list everything again", p.Raised)
		line("history: the retained history, if there is one, continues with a gap after revision %d", p.Kept)
		if len(p.Dropped) > 0 { // backups fail on a damaged value, so the intact copies are in older ones
			line("backups: any of them may have the only intact copy of what is lost; copy them all elsewhere before you start keelson, or they expire as usual")
		} else {
			line("backups: those with a revision after %d may be the only copy of lost writes; move them elsewhere before you start keelson, or they expire like any other", p.Kept)
		}
		line("continuous backup: if you have one, it may have the lost writes; check it with keelson snapshot status, "+
			"and if it reaches revision %d, restore it instead of starting the repaired data (docs/restore.md)", p.Kept)
		if !p.Result.AuthEnabled { // a lost write may have turned it on
			line("warning: %s", AuthOff)
		} else {
			line("warning: if writes are lost, revoked access may be back: review all users and roles before you let clients in")
		}
	}
	if p.deletes {
		line("warning: if a deleted key is a Kubernetes object, Kubernetes deletes the object's dependents, or the volume of a claim. " +
			"Put an intact version back before kube-apiserver starts (docs/objects.md#a-damaged-object). " +
			"Look for one in a backup, or in the retained history with keelson log. " +
			"Or start a server on a copy of the original files, without its backup flags, and read an earlier revision")
	}
	if p.DryRun {
		line("dry run: the repair would succeed; nothing was changed")
		return b.String()
	}
	line("the original files and the full report are in %s; keelson never reads or removes them, and they contain all Secrets", p.Original)
	if p.Raised > 0 {
		line("repaired: start keelson, then restart kube-apiserver, the controllers and the kubelets, which may remember lost objects")
	} else {
		line("repaired: start keelson")
	}
	return b.String()
}

// lostRecords describes the lost changes to keys, and all others.
func (p *Report) lostRecords() (keys, others []string) {
	counts := make(map[string]int)
	seqs := slices.Sorted(maps.Keys(p.lost))
	for _, seq := range seqs {
		switch r := p.lost[seq]; {
		case r.Kind == eventlog.KindPut, r.Kind == eventlog.KindDelete:
			keys = append(keys, fmt.Sprintf("the %v of key %q at revision %d", r.Kind, r.Key, r.Revision.Main))
		case r.Kind == eventlog.KindLeaseGrant, r.Kind == eventlog.KindLeaseRevoke:
			counts["changes to leases"]++
		case r.Kind.IsAuth() && r.Kind != eventlog.KindLogin:
			counts["changes to users, roles or authentication; review them, because revoked access may be back"]++
		case r.Kind == 0:
			counts["unreadable records, which may be changes to keys, leases, users or roles"]++
		default:
			counts["logins, alarms or compactions"]++
		}
	}
	for _, what := range slices.Sorted(maps.Keys(counts)) {
		others = append(others, fmt.Sprintf("%d %s", counts[what], what))
	}
	return keys, others
}

// see notes a record that clients may know of.
func (p *Report) see(r eventlog.Record) {
	if p.lost == nil {
		p.lost = make(map[int64]eventlog.Record)
	}
	r.Value = nil
	if r.Kind.IsAuth() {
		r.Key = nil // it has password hashes
	}
	p.lost[r.Seq] = r
}

// saw reports whether a record of the batch at position was seen.
func (p *Report) saw(position eventlog.Position) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(p.lost)), func(r eventlog.Record) bool { return r.Position == position })
}

// settle keeps the seen records that follow the recovered data, whose last seq is head.
func (p *Report) settle(head int64) {
	maps.DeleteFunc(p.lost, func(seq int64, _ eventlog.Record) bool { return seq <= head })
	newest := head
	for seq, r := range p.lost {
		newest = max(newest, seq)
		if r.Kind == eventlog.KindPut || r.Kind == eventlog.KindDelete {
			p.LostThrough = max(p.LostThrough, r.Revision.Main)
		}
	}
	for seq := head + 1; seq < newest; seq++ {
		if _, ok := p.lost[seq]; !ok {
			p.lost[seq] = eventlog.Record{Seq: seq}
		}
	}
	if last := p.lost[newest]; p.Unknown == "" && newest > head && p.LostThrough == 0 && p.lost[head+1].Kind == 0 {
		p.Unknown = fmt.Sprintf("the records before the last %v cannot be read", last.Kind)
	}
}
