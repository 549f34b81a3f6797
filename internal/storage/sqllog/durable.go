package sqllog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog"
)

// A snapshot of the database can show commits that a crash or a failover takes back. A command that saves one therefore leaves
// out the batches that no client can have seen, and needs one of two proofs for the rest:
//
//   - An instance has reported that it has read them. It reports only durable batches, and its last report outlasts it.
//     This proof remains available while the standby is away.
//   - The database confirms that its earlier commits are durable.

// Witness is a second connection to the database of a snapshot. It sees later commits.
type Witness interface {
	Querier
	// Confirm returns nil once all commits that were visible before the call are durable. It changes no data.
	Confirm(ctx context.Context) error
	Close()
}

// confirmLimits are the times that the attempts to find a proof get. The first ones are short, because a report may arrive
// meanwhile. The third is for slow commits, and the last one looks for a late report.
var confirmLimits = []time.Duration{2 * time.Second, 2 * time.Second, 14 * time.Second, 2 * time.Second}

// errUnconfirmed is a timeout and not ErrUnavailable, which clients would retry without showing it.
var errUnconfirmed = advice.Tag(errors.New("cannot confirm that the newest writes are durable: "+
	"if the database has a synchronous standby or a semi-synchronous replica, check that it is running"), context.DeadlineExceeded)

// KeepDurable makes Load end with record through, the last of its batch, and proves that this record is durable.
func (in *Inspector) KeepDurable(ctx context.Context, through int64, connect func(context.Context) (Witness, error)) error {
	in.through = through
	var reported int64
	if through == 0 || in.queryRow(ctx, in.log.SQL.Reported).Scan(&reported) == nil && reported >= through {
		return nil
	}
	var err error
	for _, limit := range confirmLimits {
		next := time.Now().Add(limit)
		if err = in.askWitness(ctx, limit, connect); err == nil {
			return nil
		}
		jobs.Sleep(ctx, time.Until(next))
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return fmt.Errorf("read %s: %w", in.log.Database, err)
}

// askWitness makes one attempt to find a proof.
func (in *Inspector) askWitness(ctx context.Context, limit time.Duration, connect func(context.Context) (Witness, error)) error {
	opening, cancel := context.WithTimeout(ctx, max(limit, DefaultTimeout))
	defer cancel()
	w, err := connect(opening)
	if err != nil {
		return fmt.Errorf("open a second connection, to confirm that the newest writes are durable: %w", err)
	}
	defer w.Close()
	var reported int64
	if w.QueryRow(opening, in.log.SQL.Reported).Scan(&reported) == nil && reported >= in.through { // the user may lack the right
		return nil
	}
	confirming, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err = w.Confirm(confirming)
	switch {
	case err == nil:
		return nil
	case confirming.Err() != nil || in.log.Errors.Class(err).Transient:
		return errUnconfirmed
	}
	return fmt.Errorf("no server has reported that the newest writes are durable, and this user cannot confirm it: %w", err)
}

// prefix passes on the records of a Load up to a seq.
type prefix struct {
	through int64
	fn      func(*eventlog.Record) error

	position eventlog.Position // of the first record that was left out, or 0
	revision int64             // of the first put or delete that was left out, or 0
}

func (p *prefix) add(r *eventlog.Record) error {
	if r.Seq <= p.through {
		return p.fn(r)
	}
	if p.position == 0 {
		p.position = r.Position
	}
	if isEvent := r.Kind == eventlog.KindPut || r.Kind == eventlog.KindDelete; isEvent && p.revision == 0 {
		p.revision = r.Revision.Main
	}
	return nil
}

// head returns the head of the prefix, given that of the whole log.
func (p *prefix) head(h eventlog.Head) eventlog.Head {
	if p.position > 0 {
		h.Position, h.Seq = p.position-1, p.through
	}
	if p.revision > 0 {
		h.Revision = p.revision - 1
	}
	return h
}

// durableSeq returns the seq for a report.
func (l *Log) durableSeq() int64 {
	seen := l.Seen()
	if seen.Epoch == 0 || l.Err() != nil { // Load has not proved it yet, or the database may have lost it
		return 0
	}
	return seen.Given.Seq
}

// leave makes the last report, which is dated so that this instance no longer counts as running.
func (l *Log) leave(ctx context.Context) { l.bestEffort(ctx, l.SQL.Leave, l.durableSeq(), l.Instance) }
