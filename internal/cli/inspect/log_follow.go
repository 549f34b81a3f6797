package inspect

import (
	"context"
	"errors"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/source"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// followInterval is how often log -f asks. A watch would lack the times that keelson has recorded, and could not read what
// was compacted during an outage.
const followInterval = time.Second

// checkFollow refuses the flags that need a complete period.
func (l *logger) checkFollow() error {
	for _, name := range []string{"summary", "operations", "operation", "until", source.AuditFlag} {
		if l.follow && l.cmd.Flags().Changed(name) {
			return config.Usagef("--follow prints single changes as they happen: remove --%s", name)
		}
	}
	return nil
}

// followChanges prints the changes that the server has after those of first, until the user interrupts it.
func (l *logger) followChanges(ctx context.Context, first *source.Reader, s past.Selection) error {
	s.After, _ = first.Revisions()
	l.gaps.Collect(&s)
	failing := false
	for jobs.Sleep(ctx, followInterval) {
		all, err := first.Reopen(ctx, cli.ElectionWait)
		if err == nil {
			s.After, err = l.printNew(ctx, all, s)
			err = errors.Join(err, all.Close())
		}
		switch {
		case ctx.Err() != nil:
		case query.Denied(err):
			return err
		case err != nil && !failing:
			cli.Warnf(l.cmd, "%s; retrying", err)
		case err == nil && failing:
			cli.Notef(l.cmd, "the server answers again")
		}
		failing = err != nil
	}
	return nil
}

// printNew prints the changes after s.After, and returns the revision after which to continue.
func (l *logger) printNew(ctx context.Context, all *source.Reader, s past.Selection) (int64, error) {
	newest, compacted := all.Revisions()
	switch {
	case newest == s.After, newest < s.After && all.Stale:
		return s.After, nil
	case newest < s.After:
		cli.Warnf(l.cmd, "the server's data was replaced: its revision has gone back from %d to %d", s.After, newest)
		return newest, nil
	case compacted > s.After:
		cli.Warnf(l.cmd, "changes may be missing: revisions %d to %d were compacted before they were read", s.After+1, compacted)
	}
	l.gaps = nil
	if _, err := l.printVersions(ctx, all, s); err != nil {
		return s.After, err
	}
	return newest, nil
}
