package continuous

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// DataNames returns the names of the data that has shipped to the backup, the newest first.
func (b *Backup) DataNames(ctx context.Context) (names []string, err error) {
	for _, t := range slices.Backward(b.timelines) {
		d, err := b.describe(ctx, t)
		if err != nil {
			return nil, err
		}
		names = append(names, d.tip.Data, d.start.Data, d.tip.Series)
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" }), nil
}

// RestoredName returns the name for data that is restored from this backup.
func (b *Backup) RestoredName(ctx context.Context) (string, error) {
	names, err := b.DataNames(ctx)
	if len(names) == 0 {
		return "", err
	}
	return lineage.RestoredName(names[0]), nil
}

// Reaches reports whether the data with this name has shipped to the backup, and a restore of the
// newest state gets at least this revision.
func (b *Backup) Reaches(ctx context.Context, name string, revision int64) (bool, error) {
	names, err := b.DataNames(ctx)
	if err != nil || !slices.Contains(names, name) {
		return false, err
	}
	timelines, err := b.Timelines(ctx)
	for _, t := range slices.Backward(timelines) {
		if t.Problem != "" {
			return false, fmt.Errorf("timeline %d: %s", t.Number, t.Problem)
		}
		if t.Restorable() {
			return t.Newest.Revision >= revision, err
		}
	}
	return false, err
}

// hasDataOf reports whether the server has the timeline's data. Growing into a cluster renames the data,
// and a timeline shows that only with its next write.
func (s *Shipper) hasDataOf(t Timeline) bool {
	return t.tip.Data == s.name || s.GrewFrom != nil && s.GrewFrom(t.origin())
}

// wasRestored reports whether a restore has made the server's data to succeed that of b, as the data's name records.
// If damage has left no name to compare with, any raised data is accepted.
func (s *Shipper) wasRestored(ctx context.Context, b *Backup, newest Timeline, raised bool) (bool, error) {
	names, err := b.DataNames(ctx)
	switch unreadable := b.unreadable.Load(); {
	case len(names) == 0 && raised && unreadable != nil:
		return false, unreadable
	case len(names) == 0, slices.Contains(names, s.name): // the name counts only until the data has had the backup
		return raised, err
	}
	// Only one node of a cluster may have a NodeName, and the leader may have changed since it asked.
	claim, _ := b.named(ctx, fmt.Sprintf(writerName, b.writer))
	asked := s.Shared && claim.Data == s.name
	inPlace := s.isOrphan() && s.RanHere != nil && s.RanHere(newest.Series())
	return asked || inPlace || slices.ContainsFunc(names, s.descendsFrom), err
}

// wasMigrated reports whether a migration has made this cluster from the timeline's data. Its name records only the
// previous attempt, which may have ended before it shipped anything.
func (s *Shipper) wasMigrated(newest Timeline) bool {
	name := strings.TrimSpace(s.NodeName)
	if name == "" {
		return false
	}
	return name == lineage.MigratedName(newest.tip.Data) || s.MigratedFrom != nil && s.MigratedFrom(name, newest.Series())
}

func (s *Shipper) descendsFrom(name string) bool {
	return lineage.Descends(s.name, name) || lineage.Descends(s.NodeName, name)
}

// isOrphan reports whether the data was restored from a snapshot of unknown origin.
func (s *Shipper) isOrphan() bool {
	return lineage.IsOrphanName(s.name) || lineage.IsOrphanName(s.NodeName)
}

// beganEmpty reports whether clients have written all the data since the backup's last change. Restored and imported
// keys are older, or have no time. The result only selects a message.
func (s *Shipper) beganEmpty(ctx context.Context, b *Backup, newest Timeline) bool {
	names, _ := b.DataNames(ctx)
	revision, _ := s.Store.Revision()
	oldest, written, _ := s.Store.Oldest(ctx)
	related := len(names) == 0 || slices.Contains(names, s.name) || slices.ContainsFunc(names, s.descendsFrom)
	older := oldest != 0 && written.Before(newest.Newest.Time)
	explained := related || older || s.isOrphan() || lineage.IsResetName(s.name)
	return revision == 1 || !explained
}

// series returns the value for header.Series.
func (s *Shipper) series(ctx context.Context) string {
	if s.Series != nil {
		if series := s.Series(ctx, s.name); series != s.name {
			return series
		}
	}
	return ""
}

func (h header) series() string { return cmp.Or(h.Series, h.Data) }

// Series returns the series of the data that has last shipped to the timeline.
func (t Timeline) Series() string { return t.tip.series() }

func (t Timeline) origin() lineage.Timeline {
	return lineage.Timeline{Number: t.Number, Series: t.Series(), Newest: time.Unix(t.tip.Time, 0), Revision: t.Newest.Revision}
}

// Origins returns the timelines that have data, or may have.
func (b *Backup) Origins(ctx context.Context) (all []lineage.Timeline, _ error) {
	timelines, err := b.Timelines(ctx)
	for _, t := range timelines {
		if !t.Empty() && (t.Restorable() || t.Reason != reasonChosen) {
			all = append(all, t.origin())
		}
	}
	return all, err
}

// Claim describes the server that has shipped last.
type Claim struct {
	Series  string
	Server  string // its name and host
	Stopped bool   // normally, after its last upload
	home    home
	id      string
	process Process
}

// HasEnded reports whether the server is known not to run, so that h need not ask it.
func (c Claim) HasEnded(h system.Host) bool { return c.Stopped || c.process.Exited(h) }

func (c Claim) is(h header) bool { return c.id != "" && c.id == h.ID }

// RanIn reports whether the server had this data directory, on a host with the name of h.
func (c Claim) RanIn(h system.Host, dataDir string) bool { return c.home.is(homeOf(h, dataDir)) }

// LastClaim returns the zero value if there is no readable claim.
func (b *Backup) LastClaim(ctx context.Context) (Claim, error) {
	h, err := b.holder(ctx, "")
	return Claim{
		Series: h.series(), Server: h.Server, Stopped: b.has(h.Name + stoppedSuffix), home: h.Home, id: h.ID, process: h.Process,
	}, err
}

// Glance returns the claim of a listed backup, and the times of its oldest full copy and its last upload.
// These are zero without a full copy. It fetches only the claim.
func Glance(ctx context.Context, bucket objstore.Bucket, modified map[string]time.Time) (_ Claim, oldest, newest time.Time, _ error) {
	sizes := make(map[string]int64, len(modified))
	for name := range modified {
		sizes[name] = 1
	}
	b := &Backup{bucket: bucket, listing: parseListing(sizes)}
	var times []time.Time
	for _, t := range b.timelines {
		for _, c := range t.fulls {
			times = append(times, time.Unix(c.time, 0))
		}
		if len(times) > 0 && len(t.log) > 0 {
			times = append(times, modified[t.log[len(t.log)-1].name])
		}
	}
	if len(times) > 0 {
		oldest, newest = times[0], slices.MaxFunc(times, time.Time.Compare)
	}
	claim, err := b.LastClaim(ctx)
	return claim, oldest, newest, err
}
