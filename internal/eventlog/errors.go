package eventlog

import "errors"

// The errors of all drivers. Test them with errors.Is.
var (
	// ErrStale: the head has moved beyond the batch's base. Nothing was appended: read the
	// new batches with Tail, and evaluate again.
	ErrStale = errors.New("log: the head has moved")

	// ErrUnknown: it is unknown whether the batch was appended. It is there whole or not at
	// all.
	ErrUnknown = errors.New("log: the outcome of the append is unknown")

	// ErrCompacted: compaction has deleted what was asked for.
	ErrCompacted = errors.New("log: compacted")

	// ErrCorrupt: the data that was read is not the data that was written. From Load and
	// Tail this is final. From Values and Scan it may concern single records, and the log
	// continues.
	ErrCorrupt = errors.New("log: data is corrupt")

	// ErrFull: there was no space for the batch. Nothing was written, and the log continues:
	// a smaller batch, or a later one, may succeed.
	ErrFull = errors.New("log: the disk is full")

	// ErrRejected: the database works, but refused this batch, perhaps because of one record or
	// its size. Nothing was written, and a part of the batch may succeed.
	ErrRejected = errors.New("log: the database rejected the batch")

	// ErrFailed: the log can no longer promise durability, as after a failed fsync or a
	// lost lock. This is final. What was acknowledged before stays.
	ErrFailed = errors.New("log: stopped after a storage failure")

	// ErrClosed: the log was closed.
	ErrClosed = errors.New("log: closed")

	// ErrLocked: another process has the log open.
	ErrLocked = errors.New("log: in use by another process")

	// ErrNewer: a newer keelson has written the log. The log was not changed.
	ErrNewer = errors.New("log: written by a newer keelson")

	// ErrRemoved, an ErrFailed, ends the log of a node that its cluster has removed.
	ErrRemoved = Sentinel("raft: this node was removed from the cluster", ErrFailed)

	// ErrLost: a shared log has lost batches that it had acknowledged, as after a failover
	// to a standby that lagged behind. The log can be opened again.
	ErrLost = errors.New("log: acknowledged batches are lost")

	// ErrTakenBack: a shared log has lost no batch, but other work, such as a deletion. The log can be opened again,
	// and the work must be repeated.
	ErrTakenBack = errors.New("the database has taken back a deletion or a change of the history, as in a failover")

	// ErrReplaced: another server has replaced the log's data by newer data. The log must
	// be opened again.
	ErrReplaced = errors.New("log: the data was replaced by newer data")

	// ErrInterrupted: an append that waited for other servers was given up because this
	// server stops. Its outcome is unknown.
	ErrInterrupted = errors.New("log: interrupted")
)

// Sentinel returns an error with its own text, which errors.Is also takes for kind.
func Sentinel(text string, kind error) error { return &sentinel{text, kind} }

type sentinel struct {
	text string
	kind error
}

func (s *sentinel) Error() string { return s.text }
func (s *sentinel) Unwrap() error { return s.kind }
