package store

import "errors"

// The errors of the store. Test them with errors.Is.
var (
	// ErrCompacted: the revision asked for has been compacted.
	ErrCompacted = errors.New("store: required revision has been compacted")
	// ErrFutureRev: the revision asked for is beyond the current one.
	ErrFutureRev = errors.New("store: required revision is a future revision")
	// ErrTooManyKeys: the operations of a transaction go through too many keys.
	ErrTooManyKeys = errors.New("store: the transaction goes through too many keys")
	// ErrKeyNotFound: a put with ignore_value or ignore_lease names an absent key.
	ErrKeyNotFound = errors.New("store: key not found")
	// ErrLeaseNotFound: the lease does not exist.
	ErrLeaseNotFound = errors.New("store: lease not found")
	// ErrLeaseExists: a lease with that id was granted already.
	ErrLeaseExists = errors.New("store: lease already exists")
	// ErrNoSpace: the quota of the store or of a user is used up, or the disk is full.
	ErrNoSpace = errors.New("store: database space exceeded")
	// ErrTooManyLeases: the user has all leases that one user may have.
	ErrTooManyLeases = errors.New("store: too many leases of one user")
	// ErrCorruptAlarm: the CORRUPT alarm is raised; writes are refused.
	ErrCorruptAlarm = errors.New("store: corrupt alarm is raised")
	// ErrUnknownOutcome: the log has got the request, and it is unknown whether it is
	// durable.
	ErrUnknownOutcome = errors.New("store: the outcome of the request is unknown")
	// ErrTimeout: the log did not answer within the request timeout. The request may still
	// take effect.
	ErrTimeout = errors.New("store: the request timed out")
	// ErrUnavailable: the log does not answer; nothing was changed.
	ErrUnavailable = errors.New("store: the log is unavailable")
	// ErrStopped: the store is stopping or has failed; nothing was changed.
	ErrStopped = errors.New("store: stopped")
)
