package driver

import (
	"context"
	"time"
)

// Roster lets the instances on a shared database see each other. Its methods are safe for
// concurrent use, and do not retry.
type Roster interface {
	// Self returns the ID of this instance, which changes when the log is reopened, and
	// whether it has seen other instances lately.
	Self() (id string, others bool)

	// Epoch returns the epoch of the data that this instance has loaded. A restore or a loss of writes
	// begins a new one, in which revisions may have other content. It does no I/O.
	Epoch() int64

	// Publish stores this instance's facts for an hour. They need not be durable.
	Publish(ctx context.Context, facts []byte) error

	// Instances returns those that have run in the last hour and have not stopped cleanly.
	Instances(ctx context.Context) ([]Instance, error)

	// Refusal returns the error for a database setting that prevents writes, or nil. It does no I/O.
	// Only its hint names roles and tables.
	Refusal() error

	// Retried returns the latest error, other than a timeout, that has made a call try again
	// since that time, or nil. It does no I/O.
	Retried(since time.Time) error

	// ReadError returns why a recent read of values failed, or nil. It does no I/O.
	ReadError() error

	// Limit describes a database setting that fails large writes and prevents a restart, or is empty. It does no I/O.
	Limit() string

	// Warnings describes risky settings of the database and its URL. It does no I/O.
	Warnings() []string

	// CheckHosts compares the hosts of the URL, or returns a recent comparison if ctx leaves too little time.
	CheckHosts(ctx context.Context) HostCheck

	// Examine asks the database for further warnings, such as a vacuum that is held back.
	Examine(ctx context.Context) ([]string, error)

	// Certificates returns when those that logins depend on expire, by use. It does no I/O.
	Certificates() map[string]time.Time

	// CheckCertificates logs in again if that could change Certificates, and returns why that is
	// refused. Open connections would hide it.
	CheckCertificates(ctx context.Context) error

	// ClockAhead returns how far this machine's clock is ahead of the database's. It returns nil
	// if that is unknown, or if the log does not rebase. It does no I/O.
	ClockAhead() *time.Duration
}

// The uses of a database's certificates.
const (
	DatabaseCertificate       = "database"
	DatabaseCA                = "database-ca"
	DatabaseClientCertificate = "database-client"
)

// Instance is what the database knows of one server.
type Instance struct {
	ID     string
	Lessor bool
	Behind int64         // records that it had not read at its last report
	Silent time.Duration // since that report, by the database's clock
	Facts  []byte        // nil if it has published none
}

// HostCheck is the result of comparing the hosts of a URL.
type HostCheck struct {
	Problems   []string // hosts that endanger the data
	Warnings   []string // hosts that are down or cannot be read
	Unfinished bool     // some host has not had enough time to answer
}
