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

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// errConflict: the bucket belongs to another server's data, or needs encryption.
var errConflict = errors.New("this server's data is NOT backed up")

// errDataLost is an errConflict of data that began empty.
var errDataLost = fmt.Errorf("%w", errConflict)

// attach finds where shipping continues. It claims the bucket, and begins a timeline if necessary.
func (s *Shipper) attach(ctx context.Context) error {
	s.detached = cmp.Or(s.detached, s.Now().Unix())
	if err := s.verifyClaim(ctx); err != nil {
		return err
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
		if err := s.awaitTurn(ctx, b, newest, reason == ""); err != nil {
			return err
		}
		s.Metrics.Drill.Store(false)
		if s.writer != 0 && s.Challenged != nil {
			s.Challenged(ctx)
		}
		id, err := s.addClaim(ctx, b, false)
		if err != nil {
			return err
		}
		s.writer, s.claim, s.claimName = b.writer, id, fmt.Sprintf(writerName, b.writer)
		// The previous writer may have added objects until now, or begun a timeline with other data.
		if newest, reason, err = s.survey(ctx, b); err != nil {
			return err
		}
	}
	s.fenced = b.writer > s.writer
	if reason, err = s.compareNewest(ctx, newest, reason); err != nil {
		return err
	}
	if reason == reasonRestored && s.Replaced != nil {
		s.Replaced(ctx, newest)
	}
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

// compareNewest calls Options.Compare, and returns the reason for a new timeline that follows from it.
func (s *Shipper) compareNewest(ctx context.Context, newest Timeline, reason string) (string, error) {
	if s.Compare == nil {
		return reason, nil
	}
	if reason == "" || reason == reasonImported || !s.hasDataOf(newest) || !newest.Restorable() {
		_, err := s.Compare(ctx, Timeline{}, false)
		return reason, err
	}
	lacks, err := s.Compare(ctx, newest, reason == reasonDiverged)
	if lacks && reason != reasonDamaged { // a compaction or a raise has hidden that from decide
		reason = reasonDiverged
	}
	return reason, err
}

// verifyClaim drops a claim that the bucket does not show.
func (s *Shipper) verifyClaim(ctx context.Context) error {
	if s.writer == 0 {
		return nil
	}
	switch err := checkClaim(ctx, s.Bucket, s.writer, s.claim); {
	case isUnreadable(err):
		s.Log.WithError(err).Warn("this server cannot read its claim to the continuous backup; attaching again")
		if err := checkFence(ctx, s.Bucket, s.writer); errors.Is(err, errSuperseded) {
			s.fenced = true
		} else if err != nil {
			return err
		}
	case errors.Is(err, errDamaged):
		s.Log.WithError(err).Warn("the location of the continuous backup was replaced or emptied; attaching again")
	default:
		return err
	}
	s.writer = 0
	return nil
}

// survey compares the data with the newest timeline. It returns the reason to begin another one,
// or errConflict if the data must stay out of the bucket.
func (s *Shipper) survey(ctx context.Context, b *Backup) (newest Timeline, reason string, err error) {
	if newest, err = b.listNewest(ctx); err != nil {
		return newest, "", err
	}
	if !s.Keys.Encrypts() { // a forgotten public key must not expose the data
		if encrypted, err := b.encrypted(ctx, newest); err != nil || encrypted {
			return newest, "", cmp.Or(err, advice.Hint(fmt.Errorf("%w: %w", errConflict, ErrEncrypted), hintEncrypt))
		}
	}
	// After this, the store has everything that an earlier leader can have shipped.
	if err := s.Store.Fence(ctx); err != nil {
		return newest, "", err
	}
	if s.name, err = s.Name(ctx); err != nil || b.newest() == nil {
		return newest, reasonFirst, err
	}
	if s.writer != 0 && b.writer > s.writer {
		holder, _ := b.holder(ctx, "") // an unreadable claim fences
		s.fenced = s.fenced || holder.ID != s.claim
		if s.isRewound(ctx, holder) {
			s.writer, s.fenced, s.rewound = 0, false, true
		}
	}
	seen, err := s.observe(ctx, b, newest)
	if err != nil {
		return newest, "", err
	}
	switch next, reason := decide(seen); next {
	case yield:
		if seen.log == logDiffers {
			s.rememberLoss()
		}
		claim, _ := b.holder(ctx, "") // only for the message
		err := fmt.Errorf("%w: another server (%s) has taken over the backup with other data", errConflict, claim.Server)
		return newest, "", advice.Hint(err, hintOwnLocation)
	case contest:
		return newest, reason, s.displaced(ctx, b, newest)
	default:
		return newest, reason, nil
	}
}

// isRewound reports whether a later claim is from this server's future, as when a VM returns to a snapshot of its memory.
// That counts only once, since a running clone can look the same.
func (s *Shipper) isRewound(ctx context.Context, holder header) bool {
	sameData := holder.Data == s.name && holder.Series == s.series(ctx)
	return !s.rewound && holder.ID != s.claim && holder.Home.is(homeOf(s.Host, s.DataDir)) && sameData
}

// observe gathers the input of decide.
func (s *Shipper) observe(ctx context.Context, b *Backup, newest Timeline) (observation, error) {
	match, err := s.matchLog(ctx, newest)
	revision, _ := s.Store.Revision()
	// This comes first, since it reads the location's records for the other questions.
	chosen := newest.tip.Data != s.name && s.Discarded != nil && s.Discarded(ctx, newest.Series(), s.name)
	o := observation{
		log: match, sameData: s.hasDataOf(newest), chosen: chosen,
		imported: s.Seed.Imported && s.Seed.Data == s.name, written: revision > 1, shared: s.Shared, gap: s.gap,
		empty: newest.Empty(), damaged: newest.Problem != "", nameless: s.known && newest.tip.Data == "",
		fenced: s.fenced, lost: s.lost, lostBefore: s.hasLost(),
	}
	o.migrated = s.wasMigrated(newest)
	raised := bump.IsRestore(newest.Newest.Revision, revision)
	switch {
	case o.sameData: // a repair keeps the name
		o.restored = raised
	case err != nil, s.WasAway != nil && s.WasAway(newest), o.migrated:
	default:
		o.restored, err = s.wasRestored(ctx, b, newest, raised)
	}
	return o, err
}

func (s *Shipper) matchLog(ctx context.Context, newest Timeline) (_ logMatch, err error) {
	tip, ours := newest.tip.End, s.tip.End
	if ours != tip {
		ours, err = s.Tap.pointAt(ctx, tip.Position)
	}
	ownTimeline := s.tip.ID != "" && s.tip.ID == newest.start.ID
	switch {
	case ours == tip && (tip.Batch != "" || ownTimeline):
		return logContinues, err
	case ours.Batch == "" && tip.Position <= s.Store.Position(), tip.Batch == "" && tip.Position > 0:
		return logUnknown, err
	}
	return logDiffers, err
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
		ID: rand.Text(), Name: fmt.Sprintf(timelineName, number), Data: s.name, Series: s.series(ctx), End: start, Revision: revision,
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
	if reason == reasonFirst || reason == reasonRestored || reason == reasonChosen {
		level = logrus.InfoLevel
	}
	s.Log.WithFields(logrus.Fields{"timeline": number, "revision": revision, "reason": reason}).Log(level, "the continuous backup begins a new timeline")
	s.uploaded = time.Time{}
	return Timeline{Number: number, start: h, tip: h}, nil
}

var errSuperseded = errors.New("another server has claimed the backup")

// checkClaim returns errDamaged if the bucket is no longer the one that this writer has claimed.
func checkClaim(ctx context.Context, bucket objstore.Bucket, writer int64, id string) error {
	name := fmt.Sprintf(writerName, writer)
	claim, err := (&Backup{bucket: bucket}).named(ctx, name)
	if err == nil && claim.ID != id {
		return damaged(name, "it belongs to another backup")
	}
	return err
}

// checkFence returns errSuperseded if a later writer exists.
func checkFence(ctx context.Context, b objstore.Bucket, writer int64) error {
	switch _, err := b.Get(ctx, fmt.Sprintf(writerName, writer+1)); {
	case err == nil:
		return errSuperseded
	case errors.Is(err, fs.ErrNotExist):
		return nil
	default:
		return err
	}
}
