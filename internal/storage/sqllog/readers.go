package sqllog

import (
	"context"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/storage/sqllog/logstate"
)

// Each instance stores in the database how far it has read. Compact deletes nothing that
// another instance has not read, since that instance could not continue. It ignores an
// instance that has not reported for ReaderTerm, which has most likely ended. If such an
// instance comes back and records are missing, its store fails and is loaded again.
const (
	ReportInterval     = 2 * time.Second
	readerPollInterval = 50 * time.Millisecond
)

// KeepReporting calls report regularly, and whenever now receives a value, until the log
// is closed. Then it calls leave.
func (l *Life) KeepReporting(now <-chan struct{}, report, leave func()) {
	for {
		select {
		case <-time.After(ReportInterval):
		case <-now:
		case <-l.done:
			leave()
			return
		}
		report()
	}
}

// WaitForReaders returns when all other instances have read record seq. behind returns
// how far they have read; patient means that reports with a time in the future count. ask
// requests reports from them at once, instead of at the next interval.
func (l *Life) WaitForReaders(ctx context.Context, seq int64, behind func(ctx context.Context, patient bool) (int64, error), ask func()) error {
	start := time.Now()
	for first := true; ; first = false {
		read, err := behind(ctx, time.Since(start) < logstate.ReaderTerm)
		if err != nil || read >= seq {
			return err
		}
		if first {
			ask()
		}
		select {
		case <-time.After(readerPollInterval):
		case <-l.done:
			return fmt.Errorf("waiting until other instances have read the log: %w", l.Check())
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
