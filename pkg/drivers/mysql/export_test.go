package mysql

import (
	"context"
	"time"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

func (l *Log) FailAppend(persisted bool) { l.core.FailAppend(persisted) }

func (l *Log) DelayAppend(b *eventlog.Batch) (func() (bool, error), error) {
	return l.core.DelayAppend(b)
}

// Report tells the other instances how far this one has read.
func (l *Log) Report() error { return l.core.Report(context.Background(), false) }

// ReaderTerm is how long other instances wait for a silent one.
const ReaderTerm = logstate.ReaderTerm

// Claim makes this instance the lessor.
func (l *Log) Claim() (bool, error) { return l.core.Claim(context.Background(), true) }

// KeepClaim lets this instance, which is the lessor, keep that role.
func (l *Log) KeepClaim() (bool, error) { return l.core.Claim(context.Background(), false) }

// Behind returns how far all other instances have read.
func (l *Log) Behind(patient bool) (int64, error) {
	return l.core.Behind(context.Background(), patient)
}

// SetMaxPacket makes appends use statements of at most this size.
func (l *Log) SetMaxPacket(bytes int) { l.maxPacket = bytes }

// SetTimeout changes Options.Timeout of a log that is idle.
func (l *Log) SetTimeout(timeout time.Duration) { l.core.Timeout = timeout }

// For TestSnapshotDuringFirstStart.
var (
	CheckUnused = checkUnused
	FirstSteps  = migrations[0]
)

// HolderLock is the name of the lock that marks the holder of the head, as an expression.
const HolderLock = holderLock

// EndDeadSessions looks for dead sessions now.
func (l *Log) EndDeadSessions(ctx context.Context) error {
	_, err := pool{l}.EndDeadSessions(ctx)
	return err
}

// ProveDurable is what an offline snapshot does before it reads.
func (in *Inspector) ProveDurable(ctx context.Context) error { return in.keepDurable(ctx) }
