package source

import (
	"context"
	"fmt"
	"time"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/config"
)

// state selects a past state by its time, or else by its revision.
type state struct {
	revision int64
	at       string
}

// moment parses a state whose time is the value of flag. It is zero if nothing is selected.
func (s state) moment(flag string) (m continuous.Moment, err error) {
	switch {
	case s.at != "":
		m.Time, err = cli.ParseTimeFlag(flag, s.at, time.Now())
	case s.revision < 0:
		err = config.Usagef("%d is not a revision, which cannot be negative; keelson log lists the revisions", s.revision)
	default:
		m.Revision = s.revision
	}
	return m, err
}

// SinceTime parses --since. It returns zero without the flag.
func (o *Flags) SinceTime() (time.Time, error) {
	m, err := state{at: o.Since}.moment("--since")
	return m.Time, err
}

// AddStateFlags adds --revision and --at.
func (o *Flags) AddStateFlags() {
	o.cmd.Flags().Int64Var(&o.state.revision, "revision", 0, "print the objects at this `revision`, unless it is compacted")
	o.cmd.Flags().StringVar(&o.state.at, "at", "", "print the objects at this `time`: "+cli.TimeFormats)
}

// OpenState is Open for a command with --revision and --at. Without them, history says whether old versions are needed.
func (o *Flags) OpenState(ctx context.Context, history bool) (*Reader, error) {
	m, err := o.state.moment("--at")
	if err != nil {
		return nil, err
	}
	o.window = between(m, m)
	return o.Open(ctx, history || o.state != state{})
}

// SelectedRevision returns the revision that --revision or --at selects, or 0.
func (o *Reader) SelectedRevision(ctx context.Context) (int64, error) {
	s := o.flags.state
	if s.at == "" {
		return s.revision, nil
	}
	if s.revision != 0 {
		cli.Warnf(o.cmd, "--revision is ignored, since --at is set")
	}
	revision, until, err := o.resolveTime(ctx, s.at)
	if err == nil {
		cli.Notef(o.cmd, "using revision %d, the newest one known to be from %s or earlier", revision, until.Format(time.RFC3339))
	}
	return revision, err
}

func (o *Reader) resolveTime(ctx context.Context, text string) (revision int64, until time.Time, err error) {
	if until, err = cli.ParseTime(text, time.Now()); err == nil {
		warn := func(format string, args ...any) { cli.Warnf(o.cmd, format, args...) }
		revision, err = o.RevisionAt(ctx, until, o.Raw || len(o.flags.namedKeys()) > 0, o.copiedBy(until), warn)
	}
	return revision, until, err
}

// OpenSince opens the sources from the state that --revision or --at selects up to now.
func (o *Flags) OpenSince(ctx context.Context) (*Reader, error) {
	m, err := o.state.moment("--at")
	if err != nil {
		return nil, err
	}
	o.window = continuous.Query{Since: m}
	return o.Open(ctx, true)
}

// ExactRevision is SelectedRevision, but fails where that would warn. It also returns the time of --at, or zero.
func (o *Reader) ExactRevision(ctx context.Context) (int64, time.Time, error) {
	m, err := o.flags.state.moment("--at")
	if err == nil && !m.Time.IsZero() {
		m.Revision, err = o.ExactRevisionAt(ctx, m.Time)
	}
	return m.Revision, m.Time, err
}

// ExactRevisionAt returns the revision at a time, unless a gap or a wrong clock puts it in doubt.
func (o *Reader) ExactRevisionAt(ctx context.Context, at time.Time) (int64, error) {
	var doubt error
	revision, err := o.RevisionAt(ctx, at, false, o.copiedBy(at), func(format string, args ...any) { doubt = fmt.Errorf(format, args...) })
	if err == nil && doubt != nil {
		err = fmt.Errorf("the exact state at that time is unknown: %w; for the last known state, use --revision=%d", doubt, revision)
	}
	return revision, err
}
