package source

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/config"
)

// Pair is the two sides of a diff.
type Pair struct {
	To       string // the second location; empty: the same as the first
	Revision [2]int64
	At       [2]string

	// Set by Open. First and Second are the same unless there are two locations.
	First, Second *Reader
	twoLocations  bool
}

// FromOldest reports whether the first side is the start of the history. ResolveRevisions changes that.
func (m *Pair) FromOldest() bool { return !m.twoLocations && m.Revision[0] == 0 && m.At[0] == "" }

// Close closes both sides.
func (m *Pair) Close() error {
	if m.twoLocations {
		return errors.Join(m.First.Close(), m.Second.Close())
	}
	return m.First.Close()
}

// Open opens both sides.
func (m *Pair) Open(ctx context.Context, flags *Flags) (err error) {
	cmd := flags.cmd
	if err := flags.Access.Complete(cmd, flags.environ); err != nil {
		return err
	}
	var states [2]continuous.Moment
	for i, flag := range []string{"--at", "--to-at"} {
		if states[i], err = (state{m.Revision[i], m.At[i]}).moment(flag); err != nil {
			return err
		}
	}
	from, err := m.firstSources(ctx, flags, states)
	for _, state := range states {
		if err == nil && !m.twoLocations { // with two, each side is read up to its state
			err = checkBetweenTimelines(ctx, cmd, from, state)
		}
	}
	if err != nil {
		return err
	}
	var to part
	if m.twoLocations {
		cli.WarnIfPassword(cmd, m.To, "PGPASSWORD")
		found, err := timelinesAt(ctx, cmd, m.To, cmp.Or(between(states[1], states[1]), onlyNewest))
		if found != nil {
			to = found[0]
		} else if err == nil {
			to.Location, err = cli.ParseSource(m.To)
		}
		if err != nil {
			return err
		}
		flags.Access.TwoServers = to.Kind == cli.KindServer && slices.ContainsFunc(from, func(f part) bool { return f.Kind == cli.KindServer })
	}
	history := !m.twoLocations || m.Revision[0] != 0 || m.At[0] != ""
	if m.First, err = flags.openSources(ctx, from, history); err != nil {
		return err
	}
	m.Second = m.First
	if m.twoLocations {
		if m.Second, err = flags.openPart(ctx, to, true); err != nil {
			return errors.Join(err, m.First.Close())
		}
		m.First.OtherSide = m.Second.Store
	}
	return nil
}

// firstSources returns the sources of the first side. Two timelines of one backup count as two
// locations: after a restore to an earlier state, they cannot be joined into one history.
func (m *Pair) firstSources(ctx context.Context, flags *Flags, states [2]continuous.Moment) ([]part, error) {
	if m.To == "" {
		flags.window = between(states[0], states[1])
		from, err := flags.sources(ctx)
		other := func(s part) bool { return s.timeline == nil || s.timeline.backup != from[0].timeline.backup }
		if err != nil || len(from) < 2 || states[0] == (continuous.Moment{}) || slices.ContainsFunc(from, other) {
			return from, err
		}
		m.To = from[0].Address
	}
	m.twoLocations, flags.window = true, cmp.Or(between(states[0], states[0]), onlyNewest)
	return flags.sources(ctx)
}

// ResolveRevisions determines the revisions to compare.
func (m *Pair) ResolveRevisions(ctx context.Context) (err error) {
	for i, o := range []*Reader{m.First, m.Second} {
		if m.At[i] == "" {
			continue
		}
		if m.Revision[i] != 0 {
			return config.Usagef("both a revision and a time are given for one side; use only one of them")
		}
		if m.Revision[i], _, err = o.resolveTime(ctx, m.At[i]); err != nil {
			return err
		}
	}
	newest, compacted := m.First.Revisions()
	switch {
	case m.Revision[0] == 0 && m.twoLocations:
		m.Revision[0] = newest
	case m.Revision[0] == 0:
		m.Revision[0] = max(compacted, 1)
	}
	if m.Revision[1] == 0 {
		m.Revision[1], _ = m.Second.Revisions()
	}
	return nil
}
