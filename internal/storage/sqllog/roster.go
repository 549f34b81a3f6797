package sqllog

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/storage/driver"
)

// RosterSQL has the statements of a Roster. The table for the facts is created if it is missing,
// so it needs no new schema version, and a server serves without it.
type RosterSQL struct {
	Reports string // -> instance, records behind, seconds since its report, whether it is the lessor
	Facts   string // -> instance, facts
	Notes   string // pattern of instances, except this one, seconds -> facts within that time of now
	Create  string
	Put     string // instance, facts
	Prune   string // deletes old facts
}

// CreateOptional adds the table of the history or the roster, so that a user who cannot create tables
// can use it later. Nothing else needs these tables, and their users report errors.
func (l *Log) CreateOptional(ctx context.Context, q Querier, exists, create string) {
	var tables int
	err := q.QueryRow(ctx, exists).Scan(&tables)
	if err == nil && tables == 0 {
		err = q.Exec(ctx, create)
	}
	if err != nil {
		l.Logger.WithError(err).Debug("cannot create an optional table")
	}
}

// Roster implements driver.SharedLog.
func (l *Log) Roster() driver.Roster { return roster{l, l.Statuses} }

// LessorRole implements driver.SharedLog.
func (l *Log) LessorRole() driver.LessorRole { return roster{l, l.Statuses} }

type roster struct {
	log *Log
	sql RosterSQL
}

func (r roster) Self() (string, bool) { return r.log.Instance, r.log.Others.Load() }

func (r roster) Epoch() int64 { return r.log.Seen().Epoch }

// with runs fn once. It leaves the reserved connections to Append and Head.
func (r roster) with(ctx context.Context, fn func(Conn) error) error {
	if err := r.log.Ready(ctx); err != nil {
		return err
	}
	if err := r.log.AcquireReader(ctx); err != nil {
		return err
	}
	defer r.log.ReleaseReader()
	return r.log.Pool.With(ctx, fn)
}

func (r roster) lacksTable(err error) bool { return err != nil && r.log.Errors.Class(err).NoTables }

func (r roster) Publish(ctx context.Context, facts []byte) error {
	return r.with(ctx, func(c Conn) error {
		err := c.Exec(ctx, r.sql.Prune)
		if r.lacksTable(err) {
			err = c.Exec(ctx, r.sql.Create)
		}
		if err != nil {
			return err
		}
		return c.Exec(ctx, r.sql.Put, r.log.Instance, facts)
	})
}

func (r roster) Instances(ctx context.Context) (all []driver.Instance, err error) {
	err = r.with(ctx, func(c Conn) error {
		var one driver.Instance
		var seconds float64
		err := c.Each(ctx, r.sql.Reports, nil, []any{&one.ID, &one.Behind, &seconds, &one.Lessor}, func() error {
			one.Silent = time.Duration(seconds * float64(time.Second))
			all = append(all, one)
			return nil
		})
		if err != nil || len(all) < 2 {
			return err
		}
		err = c.Each(ctx, r.sql.Facts, nil, []any{&one.ID, &one.Facts}, func() error {
			if i := slices.IndexFunc(all, func(in driver.Instance) bool { return in.ID == one.ID }); i >= 0 {
				all[i].Facts = slices.Clone(one.Facts)
			}
			return nil
		})
		if r.lacksTable(err) {
			return nil
		}
		return err
	})
	return all, err
}

func (r roster) Refusal() error { return r.log.Monitor.Latest().Refusal }

// failedAttempt is an error and its time.
type failedAttempt struct {
	err error
	at  time.Time
}

func (r roster) Retried(since time.Time) error {
	if a := r.log.retried.Load(); a != nil && !a.at.Before(since) {
		return a.err
	}
	return nil
}

// failedReadTerm is how long status shows a failed read.
const failedReadTerm = 30 * time.Second

func (r roster) ReadError() error {
	if a := r.log.failedRead.Load(); a != nil && time.Since(a.at) < failedReadTerm {
		return a.err
	}
	return nil
}

func (r roster) Limit() string { return r.log.Monitor.Latest().Limit }

func (r roster) Warnings() []string {
	return slices.Concat(r.log.Monitor.Latest().Warnings, r.log.busyWarning(), r.log.Hosts.Latest().Unread())
}

func (r roster) CheckHosts(ctx context.Context) driver.HostCheck {
	if !r.log.Hosts.HasChoice() || r.log.Ready(ctx) != nil {
		return driver.HostCheck{}
	}
	return r.log.Hosts.Check(ctx)
}

func (r roster) Certificates() map[string]time.Time { return r.log.Monitor.Certificates.Expiry() }

func (r roster) ClockAhead() *time.Duration { return r.log.Monitor.Latest().ClockAhead }

func (r roster) CheckCertificates(ctx context.Context) error {
	if !r.log.Monitor.Certificates.stale() {
		return nil
	}
	p, err := r.log.Hosts.Prober.Probe(ctx, r.log.Hosts.Latest().Host)
	if err == nil {
		p.Close()
		return nil
	}
	if errors.Is(err, context.DeadlineExceeded) || r.log.Errors.Class(err).Busy {
		return nil
	}
	return err
}

func (r roster) Examine(ctx context.Context) (warnings []string, err error) {
	err = r.with(ctx, func(c Conn) (err error) {
		warnings, err = c.Examine(ctx)
		return err
	})
	return warnings, err
}
