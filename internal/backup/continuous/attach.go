package continuous

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/format/bump"
)

// errConflict: the bucket belongs to another server's data, or needs encryption.
var errConflict = errors.New("this server's data is NOT backed up")

// attach finds where shipping continues. It claims the bucket, and begins a timeline if necessary.
func (s *Shipper) attach(ctx context.Context) error {
	s.detached = cmp.Or(s.detached, s.Now().Unix())
	if s.writer != 0 {
		if err := checkClaim(ctx, s.Bucket, s.writer, s.claim); isUnreadable(err) {
			s.Log.WithError(err).Warn("this server cannot read its claim to the continuous backup; attaching again")
			fenceErr := checkFence(ctx, s.Bucket, s.writer)
			if fenceErr != nil && !errors.Is(fenceErr, errSuperseded) {
				return fenceErr
			}
			s.writer, s.fenced = 0, s.fenced || fenceErr != nil
		} else if errors.Is(err, errDamaged) {
			s.Log.WithError(err).Warn("the location of the continuous backup was replaced or emptied; attaching again")
			s.writer = 0
		} else if err != nil {
			return err
		}
	}
	if !s.probed {
		if err := probe(ctx, s.Bucket); err != nil {
			return err
		}
		s.probed = true
	}
	b := &Backup{bucket: s.Bucket}
	newest, reason, err := s.survey(ctx, b)
	if err != nil {
		return err
	}
	if b.writer == 0 { // on a copy, since the check may list again
		if err := (&Backup{bucket: s.Bucket, listing: b.listing}).checkHidden(ctx, fmt.Sprintf(timelineName, 1)); err != nil {
			return err
		}
	}
	_, vanished := b.sizes[vanishedName]
	if b.writer == 0 && s.shippedHere() {
		if err := mark(ctx, s.Bucket, vanishedName); err != nil {
			return err
		}
		vanished = true
	}
	s.setVanished(vanished)
	if b.writer == 0 && b.newest() == nil { // before the claim: see CheckUnused
		if revision, _ := s.Store.Revision(); s.Shared && !vanished && revision > 1 { // this server cannot know what others have shipped
			s.Log.Warn("the location of the continuous backup is empty: if it should have a backup, check its name and mount its volume")
		}
		if newest, err = s.fork(ctx, b, 1, reason); err != nil {
			return err
		}
		s.tip, s.gap = newest.tip, false
	}
	_, s.used = b.sizes[usedName]
	if s.writer == 0 || b.writer != s.writer {
		name := fmt.Sprintf(writerName, b.writer+1)
		claim := frame{header: header{ID: rand.Text(), Name: name, Server: s.Server, Home: homeOf(s.DataDir), Time: s.Now().Unix()}}
		if err := create(ctx, s.Bucket, name, claim.encode()); err != nil {
			return err
		}
		s.writer, s.claim = b.writer+1, claim.ID
		// The previous writer may have added objects until now, or begun a timeline with other data.
		if newest, reason, err = s.survey(ctx, b); err != nil {
			return err
		}
	}
	s.fenced = b.writer > s.writer
	if previous := newest; reason != "" {
		if newest, err = s.fork(ctx, b, newest.Number+1, reason); err != nil {
			return err
		}
		if reason == reasonDamaged {
			s.Metrics.failures.Inc()
			s.Log.WithField("error", previous.Problem).Error(damageFound)
		}
		s.reportMissed(reason, previous)
	}
	s.tip, s.gap, s.detached = newest.tip, false, 0
	s.tip.ID, s.hasParent = newest.start.ID, newest.start.Parent != parent{}
	s.rememberLocation()
	s.publish(&progress{timeline: newest.Number, id: s.tip.ID, writer: s.writer, claim: s.claim, shipped: s.tip.End.Position})
	return nil
}

// reportMissed logs the writes of the previous timeline that the data of a new one lacks by accident.
func (s *Shipper) reportMissed(reason string, previous Timeline) {
	advice := s.restoreAdvice(fmt.Sprintf("--timeline=%d --force", previous.Number))
	switch {
	case reason == reasonDiverged && previous.Restorable() && !previous.unusedRestore():
		s.Log.Errorf("the continuous backup has writes that this server's data lacks: timeline %d reaches revision %d. "+
			"If the server runs on an old copy of the data by mistake, stop it and start it on the right data. If the writes are lost, you can %s",
			previous.Number, previous.Newest.Revision, advice)
	case reason != reasonRestored || !s.Seed.missed(s.name, previous):
	case s.Seed.Parent.Timeline == 0:
		s.Log.Warnf("this data was restored from a snapshot at revision %d, but timeline %d of the continuous backup reaches revision %d. To get the later writes, %s",
			s.Seed.Parent.Revision, previous.Number, previous.Newest.Revision, advice)
	default:
		s.Log.Errorf("another server shipped writes after this data was restored from revision %d, so they are missing here: timeline %d reaches revision %d. "+
			"To get them, stop both servers and run keelson snapshot restore with --timeline=%[2]d --force, which discards the current data",
			s.Seed.Parent.Revision, previous.Number, previous.Newest.Revision)
	}
}

// survey compares the data with the newest timeline. It returns the reason to begin another one,
// or errConflict if the data must stay out of the bucket.
func (s *Shipper) survey(ctx context.Context, b *Backup) (newest Timeline, reason string, err error) {
	if err := b.list(ctx); err != nil {
		return newest, "", err
	}
	if b.newest() != nil {
		if newest, err = b.describe(ctx, b.newest()); err != nil {
			return newest, "", err
		}
	}
	if err := s.checkEncryption(ctx, b, newest); err != nil {
		return newest, "", err
	}
	// After this, the store has everything that an earlier leader can have shipped.
	if err := s.Store.Fence(ctx); err != nil {
		return newest, "", err
	}
	if s.name, err = s.Name(ctx); err != nil || b.newest() == nil {
		return newest, reasonFirst, err
	}
	tip := newest.tip.End
	ours := tip
	if tip != s.tip.End {
		if ours, err = s.Tap.pointAt(ctx, tip.Position); err != nil {
			return newest, "", err
		}
	}
	continues := ours == tip && (tip.Batch != "" || newest.start.ID == s.tip.ID && s.tip.ID != "")
	compacted := ours.Batch == "" && tip.Position <= s.Store.Position() || tip.Batch == "" && tip.Position > 0
	sameData := newest.tip.Data == s.name
	s.fenced = s.fenced || s.writer != 0 && b.writer > s.writer
	revision, _ := s.Store.Revision()
	restored := bump.IsRestore(newest.Newest.Revision, revision)
	if restored && !sameData {
		if restored, err = s.related(ctx, b); err != nil {
			return newest, "", err
		}
	}
	switch {
	case continues && newest.Problem == "" && !s.gap:
		return newest, "", nil
	case s.fenced && !continues && (!s.Shared || !sameData || !compacted || s.lost):
		if !compacted {
			s.rememberLoss()
		}
		claim, _ := b.named(ctx, fmt.Sprintf(writerName, b.writer)) // only for the message
		return newest, "", fmt.Errorf("%w: another server (%s) has taken over the backup with other data: give each datastore its own --continuous-backup", errConflict, claim.Server)
	case restored:
		return newest, reasonRestored, nil
	case newest.Problem != "" && (sameData || continues || s.known && newest.tip.Data == ""): // or an upload has outlasted an unmount
		return newest, reasonDamaged, nil
	case newest.Empty(): // there is nothing to protect
		return newest, reasonFirst, nil
	case continues, sameData && compacted && !s.hasLost():
		return newest, reasonGap, nil
	case sameData && revision > 1:
		return newest, reasonDiverged, nil
	}
	return newest, reasonDiverged, s.displaced(ctx, b, newest, revision)
}

// checkEncryption keeps a forgotten --backup-encrypt-to from exposing the data. If nothing was
// written since encryption was turned on, only the newest full copy shows it.
func (s *Shipper) checkEncryption(ctx context.Context, b *Backup, newest Timeline) error {
	t, keys := b.newest(), newest.tip.Keys
	if t == nil || s.Keys.Encrypts() {
		return nil
	}
	if keys == "" && len(t.fulls) > 0 {
		last := t.fulls[len(t.fulls)-1]
		manifest, err := b.named(ctx, last.name())
		if errors.Is(err, errDamaged) && last.parts > 0 {
			manifest, err = b.named(ctx, last.part(0))
		}
		unknown := isUnreadable(err) && last.parts > 0 && int64(newest.tip.End.Position) <= last.position
		if unknown || err != nil && !errors.Is(err, errDamaged) {
			return err
		}
		keys = manifest.Keys
	}
	if keys != "" {
		return fmt.Errorf("%w: the backup is encrypted: set --backup-encrypt-to, or set --continuous-backup to an empty location to ship unencrypted", errConflict)
	}
	return nil
}

// fork begins a timeline at the current position, or at that of the seed.
func (s *Shipper) fork(ctx context.Context, b *Backup, number int64, reason string) (Timeline, error) {
	start, err := s.Tap.pointAt(ctx, s.Store.Position())
	if err == nil {
		err = s.Store.Sync(ctx, start.Position)
	}
	if err != nil {
		return Timeline{}, err
	}
	revision, compacted := s.Store.Revision()
	h := header{
		ID: rand.Text(), Name: fmt.Sprintf(timelineName, number), Data: s.name, End: start, Revision: revision,
		Time: s.Now().Unix(), Since: s.detached, Reason: reason, Keys: s.Keys.Fingerprint,
		Fresh: reason == reasonRestored && revision == compacted, // a restore compacts at its revision
	}
	if h, err = s.seeded(ctx, b, h); err != nil {
		return Timeline{}, err
	}
	if err := mark(ctx, s.Bucket, fmt.Sprintf(pendingName, number)); err != nil {
		return Timeline{}, err
	}
	if err := create(ctx, s.Bucket, h.Name, frame{header: h}.encode()); err != nil {
		return Timeline{}, err
	}
	level := logrus.WarnLevel
	if reason == reasonFirst || reason == reasonRestored {
		level = logrus.InfoLevel
	}
	s.Log.WithFields(logrus.Fields{"timeline": number, "revision": revision, "reason": reason}).Log(level, "the continuous backup begins a new timeline")
	s.uploaded = time.Time{}
	return Timeline{Number: number, start: h, tip: h}, nil
}

var errSuperseded = errors.New("another server has claimed the backup")

// checkClaim returns errDamaged if the bucket is no longer the one that this writer has claimed.
func checkClaim(ctx context.Context, bucket Bucket, writer int64, id string) error {
	name := fmt.Sprintf(writerName, writer)
	claim, err := (&Backup{bucket: bucket}).named(ctx, name)
	if err == nil && claim.ID != id {
		return damaged(name, "it belongs to another backup")
	}
	return err
}

// checkFence returns errSuperseded if a later writer exists.
func checkFence(ctx context.Context, b Bucket, writer int64) error {
	switch _, err := b.Get(ctx, fmt.Sprintf(writerName, writer+1)); {
	case err == nil:
		return errSuperseded
	case errors.Is(err, fs.ErrNotExist):
		return nil
	default:
		return err
	}
}
