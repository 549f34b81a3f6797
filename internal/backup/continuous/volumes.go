package continuous

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// An unmounted volume looks like a new, empty directory. So each volume describes the other: the
// data directory names the backup, and a writer's claim names the data directory.

// lostSuffix ends layout.BackupLocation while another server's data has taken over that location.
const lostSuffix = "\ntaken over"

// home is where a server keeps its data. It is zero for a remote database.
type home struct {
	Host  string `json:"host"`
	Dir   string `json:"dir"`
	Mount string `json:"mount,omitempty"` // the mount point of Dir, unless that is the root
}

func homeOf(h system.Host, dataDir string) home {
	dir, err := filepath.Abs(dataDir)
	if dataDir == "" || err != nil {
		return home{}
	}
	return home{Host: h.Name(), Dir: dir, Mount: lineage.MountOf(dir)}
}

func (h home) is(o home) bool { return h.Dir != "" && h.Dir == o.Dir && h.Host == o.Host }

// CheckVanished returns an error if the backup took the place of another one. Below a mount point,
// it ends when the volume was mounted again, and only the volume has the later changes.
func (b *Backup) CheckVanished() error {
	if _, vanished := b.sizes[vanishedName]; !vanished {
		return nil
	}
	return fmt.Errorf("%s replaces a backup that vanished, and may be older than that one. If the backup's volume is not mounted, "+
		"mount it, and compare both with keelson snapshot status. To accept the loss of that backup, delete %s in the location", b.bucket, vanishedName)
}

// CheckMounted returns an error if the backup was shipped from a volume at dataDir on this host,
// and no volume is there now, or if the backup's own volume seems to be missing. The data is then
// probably not lost.
func (b *Backup) CheckMounted(ctx context.Context, h system.Host, dataDir string) error {
	_, local := b.bucket.(objstore.Directory)
	if err := b.CheckVanished(); err != nil && local {
		return err
	}
	holder, err := b.holder(ctx, "")
	if now, last := homeOf(h, dataDir), holder.Home; now.is(last) && last.Mount != "" && len(now.Mount) < len(last.Mount) {
		return fmt.Errorf("the data was on a volume at %s, which is not mounted: "+
			"mount it, or, if it is lost, run keelson restore %s --data-dir=%s", last.Mount,
			shellquote.Path(fmt.Sprint(b.bucket)), shellquote.Word(now.Dir))
	}
	return err
}

// displaced returns nil if the server's data can take the backup back from a restored copy of it. Either
// the copy ran in this data directory, and has shipped no change. Or it passes for a drill that began while
// this server was down: it ran elsewhere, has had no daily full copy yet, and clients write to this server.
func (s *Shipper) displaced(ctx context.Context, b *Backup, newest Timeline) error {
	revision, _ := s.Store.Revision()
	last, err := b.holder(ctx, s.name)
	if err != nil {
		return err
	}
	unused := homeOf(s.Host, s.DataDir).is(last.Home)
	drill := !unused
	conflict := errConflict
	if s.beganEmpty(ctx, b, newest) {
		conflict = errDataLost
	}
	with := ""
	cause := "If this server's volume is not mounted, mount it and restart. If that data was lost here"
	if s.isOrphan() {
		cause = "This data was restored from a snapshot of unknown origin. If that was a mistake"
	}
	for _, t := range slices.Backward(b.timelines) {
		d, err := b.describe(ctx, t)
		if err != nil {
			return err
		}
		if d.tip.Data != s.name {
			unused, drill = unused && d.unusedRestore(), drill && len(t.fulls) <= 1
			continue
		}
		if unused && revision >= d.Newest.Revision || drill && t.bytes > 0 && revision > d.Newest.Revision {
			return nil
		}
		if t != b.newest() && revision > 1 {
			cause = fmt.Sprintf("A restored copy has replaced this server's data after timeline %d. To continue with that copy", t.number)
			with = fmt.Sprint(" with --timeline=", newest.Number)
			break
		}
	}
	return fmt.Errorf("%w: the backup has other data, up to revision %d. %s, %s. To keep the current data, set --continuous-backup to an empty location",
		conflict, newest.Newest.Revision, cause, restoreAdvice(with))
}

// unusedRestore reports whether the timeline has only data that an earlier one has.
func (t Timeline) unusedRestore() bool {
	return t.start.Fresh && t.Problem == "" && t.tip.End == t.start.End && t.Newest.Revision == t.start.Revision
}

// shippedHere reports whether this server is known to have shipped to the location before.
func (s *Shipper) shippedHere() bool {
	if s.known || s.DataDir == "" {
		return s.known
	}
	return strings.TrimSuffix(s.lastLocation(), lostSuffix) == s.Bucket.String()
}

func (s *Shipper) lastLocation() string {
	if s.DataDir == "" {
		return ""
	}
	location, _ := os.ReadFile(filepath.Join(s.DataDir, layout.BackupLocation)) // writeLocation reports a failure
	return string(location)
}

func (s *Shipper) writeLocation(text string) {
	if s.DataDir != "" && s.lastLocation() != text {
		if err := durable.Write(filepath.Join(s.DataDir, layout.BackupLocation), []byte(text)); err != nil {
			s.Log.WithError(err).Warn("cannot record the location of the continuous backup, so the next start cannot tell whether it has vanished")
		}
	}
}

func (s *Shipper) rememberLocation() {
	s.writeLocation(s.Bucket.String())
	s.known, s.lost = true, false
}

// rememberLoss records that the backup has batches that this data lacks. After a compaction, they
// cannot be told from its own. Shared data gets no record on disk, since another server could outdate it.
func (s *Shipper) rememberLoss() {
	if s.lost = true; !s.Shared {
		s.writeLocation(s.Bucket.String() + lostSuffix)
	}
}

// hasLost reports whether rememberLoss was called since the last attach, even before a restart.
func (s *Shipper) hasLost() bool { return s.lost || s.lastLocation() == s.Bucket.String()+lostSuffix }

// setVanished raises or clears the alarm. Its state is an object, so that it survives a restart and
// a change of leader, and clears when a mount hides it.
func (s *Shipper) setVanished(vanished bool) {
	if vanished && !s.vanished {
		s.Log.Error("the continuous backup has vanished from its location, which now has a new one: mount its volume, or, to accept the loss, delete " + vanishedName + " there")
	}
	s.vanished = vanished
	s.Metrics.vanished.Set(truth(vanished))
}

// checkAccepted clears the alarm once the operator has deleted its object.
func (s *Shipper) checkAccepted(ctx context.Context) {
	if !s.vanished {
		return
	}
	if _, err := s.Bucket.Get(ctx, vanishedName); errors.Is(err, fs.ErrNotExist) {
		s.setVanished(false)
	}
}
