// Package check finds damage in the rows of a log, and changes nothing:
//
//	Source ─▶ records    checksums, order, missing rows above the floor
//	            ─▶ index   keys, leases and alarms as a server would have them
//	Counters ─▶ compared with the rows
//
// A server stops at the first damage. This package goes on, also after rows that cannot
// be read.
//
// Each datastore gives its rows to a Checker, and adds the damage that it finds in its
// other data.
package check

import (
	"fmt"

	"github.com/keelson-io/keelson/internal/base/hints"
)

// Kind is a kind of damage.
type Kind string

// The kinds of damage that every datastore may have. Some datastores have others, too.
const (
	KindRead     Kind = "unread"   // rows that cannot be read
	KindMissing  Kind = "missing"  // rows that do not exist
	KindHeader   Kind = "header"   // a record's header or key has a wrong checksum or format
	KindValue    Kind = "value"    // a value has a wrong checksum
	KindBatch    Kind = "batch"    // a batch has a wrong id
	KindColumn   Kind = "column"   // a column that repeats the header
	KindOrder    Kind = "order"    // positions and revisions
	KindCounters Kind = "counters" // counters that do not match the rows
	KindIndex    Kind = "index"    // versions of keys that do not follow each other
	KindLease    Kind = "lease"
	KindAlarm    Kind = "alarm"
	KindCompact  Kind = "compaction"
	KindAuth     Kind = "auth" // users and roles

	// KindLeftover is a record that a later compacted one has replaced. A shared database's failover can take back its deletion.
	KindLeftover Kind = "leftover"
	// KindReturned is a deleted key that is live again for that reason.
	KindReturned Kind = "returned"
)

// Finding is one piece of damage.
type Finding struct {
	Kind    Kind   `json:"kind"`
	Where   string `json:"where"`
	Problem string `json:"problem"`
	Advice  string `json:"advice"`
}

// Report is the result of a check.
type Report struct {
	Driver    string `json:"driver"`
	Records   int64  `json:"records"`
	Keys      int64  `json:"keys"` // live keys
	Leases    int64  `json:"leases"`
	Revision  int64  `json:"revision"`
	Compacted int64  `json:"compacted"` // 0 before the first compaction

	// AuthEnabled says whether authentication is on. The output has it as a note.
	AuthEnabled bool `json:"-"`

	// Removed says that the data is that of a node that its cluster has removed.
	Removed bool `json:"removed,omitempty"`

	// Incomplete says that the database of a cluster node lacks writes of its Raft log, as after
	// a crash. That is no damage, but no snapshot can be saved from it.
	Incomplete bool `json:"-"`

	Findings []Finding `json:"findings"`
	// More counts, by kind, the findings that Findings does not have: it has at most
	// MaxFindings of a kind.
	More map[Kind]int `json:"more,omitempty"`
	// Unchecked counts the Kubernetes objects that could not be judged. Notes say why.
	Unchecked int `json:"unchecked,omitempty"`
	// Notes describe unusual data that is not damaged.
	Notes []string `json:"notes,omitempty"`
	// Warnings describe settings that put the data at risk, or keep servers from using it.
	Warnings []string `json:"warnings,omitempty"`
	// Returned lists all keys of KindReturned, in order.
	Returned []string `json:"returned,omitempty"`

	// old has the live keys below the floor of a shared database, for CompareHistory.
	old map[string]key
}

// MaxFindings is how many findings of a kind a report has.
const MaxFindings = 20

// Clean reports whether the check has found no damage.
func (r *Report) Clean() bool { return len(r.Findings) == 0 }

// Count returns the number of findings, including those that Findings leaves out.
func (r *Report) Count() int {
	n := len(r.Findings)
	for _, more := range r.More {
		n += more
	}
	return n
}

// Progress receives the number of records that were read, and the total.
type Progress func(records, of int64)

// Checker collects the findings of one check.
type Checker struct {
	Report

	// Advice returns what to do about a kind of finding, or "" for the general advice. It
	// may be nil.
	Advice func(Kind) string

	// Shared says that the rows are those of a shared database.
	Shared bool

	progress Progress
}

// New returns a Checker for a datastore, which reports call driver. progress may be nil.
func New(driver string, progress Progress) *Checker {
	if progress == nil {
		progress = func(int64, int64) {}
	}
	return &Checker{Report: Report{Driver: driver, Findings: []Finding{}}, progress: progress}
}

// Found adds a finding.
func (c *Checker) Found(kind Kind, where, format string, args ...any) {
	n := 0
	for i := range c.Findings {
		if c.Findings[i].Kind == kind {
			n++
		}
	}
	if n >= MaxFindings {
		if c.More == nil {
			c.More = make(map[Kind]int)
		}
		c.More[kind]++
		return
	}
	c.Findings = append(c.Findings, Finding{Kind: kind, Where: where, Problem: fmt.Sprintf(format, args...), Advice: c.advice(kind)})
}

// Damaged adds a finding with the text of err.
func (c *Checker) Damaged(kind Kind, where string, err error) {
	c.Found(kind, where, "%s", problem(err))
}

// Note adds a note.
func (c *Checker) Note(format string, args ...any) {
	c.Notes = append(c.Notes, fmt.Sprintf(format, args...))
}

// advice returns what to do about a finding.
func (c *Checker) advice(kind Kind) string {
	if c.Advice != nil {
		if advice := c.Advice(kind); advice != "" {
			return advice
		}
	}
	switch kind {
	case KindColumn:
		return "servers do not read this column, or only to find rows: save and restore the data to correct it"
	case KindBatch:
		return "servers that follow the log stop there: save and restore the data to correct it"
	case KindValue:
		return "reading the key fails, and so do backups: write or delete it and then compact the current revision, or restore a backup"
	case KindLeftover:
		return "a compaction has left this record behind: " + hints.ReturnedKeys
	case KindReturned:
		return "it was deleted and has come back: " + hints.ReturnedKeys
	case KindLease:
		if c.Shared {
			return "a key without its lease never expires: delete it; if a server lacks the key, it has come back: " + hints.ReturnedKeys
		}
		return "a key without its lease never expires: delete it, or restore a backup"
	case KindAlarm:
		return "etcdctl alarm disarm; the finding disappears with the next compaction"
	case KindAuth:
		return "check the user with etcdctl user get, and correct its roles, or restore a backup"
	}
	return "restore a backup"
}
