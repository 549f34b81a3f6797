package inspect

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/pkg/past"
)

const timeFormats = cli.TimeFormats

// clockTolerance is how far the times in objects can be out of order, because requests overtake each other.
const clockTolerance = time.Minute

var parseTime = cli.ParseTime

// revisionFlags select a past state by its revision or its time.
type revisionFlags struct {
	revision int64
	at       string
}

func addRevisionFlags(cmd *cobra.Command) *revisionFlags {
	m := &revisionFlags{}
	cmd.Flags().Int64Var(&m.revision, "revision", 0, "print the objects at this `revision`, unless it is compacted")
	cmd.Flags().StringVar(&m.at, "at", "", "print the objects at this `time`: "+timeFormats)
	return m
}

// open opens the sources. Without a selected state, history says whether old versions are needed.
func (m *revisionFlags) open(ctx context.Context, cmd *cobra.Command, flags *objectFlags, environ []string, history bool) (*objectReader, error) {
	state, err := moment(m.revision, m.at)
	if err != nil {
		return nil, err
	}
	flags.window = between(state, state)
	return flags.open(ctx, cmd, environ, history || *m != revisionFlags{})
}

// resolve returns the selected revision; 0 if none is.
func (m *revisionFlags) resolve(ctx context.Context, cmd *cobra.Command, all *objectReader) (int64, error) {
	if m.at == "" {
		return m.revision, nil
	}
	if m.revision != 0 {
		cli.Warnf(cmd, "--revision is ignored, since --at is set")
	}
	until, err := parseTime(m.at, time.Now())
	if err != nil {
		return 0, err
	}
	revision, err := all.revisionAt(ctx, cmd, until)
	if err == nil {
		cli.Notef(cmd, "using revision %d, the newest one known to be from %s or earlier", revision, until.Format(time.RFC3339))
	}
	return revision, err
}

// revisionAt returns the newest revision that is known to be from a time or earlier. If
// the place has no times, it uses the times in objects: of their creation, of their
// changes as log shows them, and of the renewal of leases.
func (o *objectReader) revisionAt(ctx context.Context, cmd *cobra.Command, until time.Time) (int64, error) {
	dated := past.In(past.Prefix(o.prefix))
	if r, ok := o.Reader.(*restrictedReader); ok {
		dated = past.In(r.readable...)
	} else if o.flags.raw || len(o.flags.namedKeys()) > 0 {
		dated = past.In(past.Prefix(""))
	}
	_, compacted := o.Revisions()
	dated.Before = true
	managers := o.newManagerHistory()
	var newest, over, misdated int64 // over is the first revision after until; misdated is a later one from before
	var overAt time.Time             // zero if the place has dated that revision, so that no clock is in doubt
	var gap int64                    // the last gap that began by until follows this revision
	renewed := make(map[string]time.Time)
	err := o.Versions(ctx, dated, func(v *past.Version) error {
		if over != 0 && overAt.IsZero() {
			return nil
		}
		if over == 0 && v.Unseen != 0 && !v.After.After(until) {
			gap = v.Unseen
		}
		at, lease := o.writtenAt(v, managers)
		if lease {
			if !at.After(renewed[string(v.Key)]) {
				return nil // changed, but not renewed
			}
			renewed[string(v.Key)] = at
		}
		switch {
		case v.Revision <= compacted:
		case over != 0:
			if !at.IsZero() && !at.After(until) && overAt.Sub(at) > clockTolerance {
				misdated = v.Revision
			}
		case at.After(until), v.After.After(until):
			if over = v.Revision; v.Time.IsZero() && !v.After.After(until) {
				overAt = at
			}
		case !at.IsZero(), !v.Until.IsZero() && !v.Until.After(until):
			newest = v.Revision
			if v.Unseen != 0 {
				newest = v.Unseen // the last revision before it whose objects are all known
			}
		}
		return nil
	})
	if newest = max(newest, o.copiedBy(until)); misdated > newest {
		cli.Warnf(cmd, "a clock was wrong, so the selected state may be too old: revision %d is dated %s, but the later revision %d is dated %s or earlier; "+
			"check with keelson log, and select a revision instead of a time", over, formatTime(overAt), misdated, formatTime(until))
	}
	if newest != 0 && newest <= gap {
		cli.Warnf(cmd, "the history has a gap after revision %d, so the selected state may be much older than %s; keelson log shows the known changes",
			gap, formatTime(until))
	}
	if err == nil && newest == 0 {
		err = fmt.Errorf("%s has no revision known to be from %s or earlier; the oldest one stored is %d; a backup may have it", o.location, formatTime(until), max(compacted, 1))
	}
	return newest, err
}

// writtenAt returns when a version was written, according to the place, a new or changed
// object or a renewed lease; zero if that is unknown.
func (o *objectReader) writtenAt(v *past.Version, managers managerHistory) (at time.Time, lease bool) {
	if !v.Time.IsZero() || v.Deleted {
		return v.Time, false
	}
	e := managers.parse(v)
	lease = e.resource.Name == "leases" && e.resource.Group == "coordination.k8s.io"
	if !lease && v.Created != v.Revision {
		if v.Before != nil && v.Unseen == 0 { // otherwise managedFields may date an earlier write
			at = o.changeOf(e).At
		}
		return at, lease
	}
	fields := o.decodeEntry(v).object.Fields
	if lease {
		return renewedAt(fields), true
	}
	at, _ = time.Parse(time.RFC3339, nested.String(fields, "metadata", "creationTimestamp")) // zero if it is missing
	return at, false
}

// renewedAt dates a Lease. renewTime comes from the holder's clock, which may be wrong, so the
// API server's less precise time in managedFields takes precedence if the two disagree.
func renewedAt(lease map[string]any) time.Time {
	var managed time.Time
	for _, entry := range nested.List(lease, "metadata", "managedFields") {
		if at, _ := time.Parse(time.RFC3339, nested.String(entry, "time")); at.After(managed) {
			managed = at
		}
	}
	renewed, _ := time.Parse(time.RFC3339, nested.String(lease, "spec", "renewTime"))
	if managed.IsZero() || renewed.Truncate(time.Second).Equal(managed) {
		return renewed
	}
	return managed
}
