package archive

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/hints"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/wallclock"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/pack"
	codec "github.com/keelson-io/keelson/internal/history/segment"
	"github.com/keelson-io/keelson/internal/storage/space"
	"github.com/keelson-io/keelson/internal/storage/space/headroom"
)

// Log is what Save reads.
type Log interface {
	Records(ctx context.Context, seqs []int64) (records []eventlog.Record, rest []int64, err error)
}

// Freed lists versions of keys that the log is about to delete.
type Freed struct {
	Compacted int64   // the compaction that frees them
	Seqs      []int64 // if the log has lost one of these and no segment has it, that is a break
	Noise     []int64 // records that may be missing: see IsNoise
	Complete  bool    // the compaction frees no further versions

	Gaps []pack.Gap // where the revision was raised since the data was opened
}

const (
	recordsPerRead      = 1000
	localRecordsPerRead = 100              // without round trips, memory matters more
	callTime            = 10 * time.Second // for one call of Blobs

	// After an error the deletion waits while Save tries again: see givesUp. In a data directory, up to
	// maxUnsaved bytes of segments wait in memory instead.
	patience        = 2 * time.Second
	refusalPatience = 5 * time.Minute
	retryPause      = time.Second
	maxUnsaved      = 32 << 20
)

// errNotKept: the log has deleted versions that no segment has.
var errNotKept = errors.New("another server deleted compacted versions without recording them" + hints.SameRetention)

// Keep is Save for a part of a compaction, whose records another server may have deleted.
func (a *Archive) Keep(ctx context.Context, log Log, seqs []int64, compacted int64) (done func()) {
	return a.Save(ctx, log, Freed{Compacted: compacted, Noise: seqs})
}

// Finish is Save for the end of a compaction.
func (a *Archive) Finish(ctx context.Context, compacted int64) {
	a.Save(ctx, nil, Freed{Compacted: compacted, Complete: true})()
}

// Save stores versions. On return the log may delete them, unless ctx has ended: they are kept,
// or the history has a break. The caller calls done once the log has deleted them, so that other
// servers do not store them again.
func (a *Archive) Save(ctx context.Context, log Log, freed Freed) (done func()) {
	for !a.Active() {
		err := a.tidy(ctx) // another server may have begun a history
		if !a.isOutage(err) {
			break
		}
		jobs.Report(ctx, jobs.Compaction, err)
		if !jobs.Sleep(ctx, retryPause) {
			return func() {}
		}
	}
	if !a.Active() {
		a.skip(freed.Compacted)
		return func() {}
	}
	a.addJumps(freed.Gaps)
	done = a.blobs.Lock(ctx)
	for ; a.try(ctx, log, freed) != nil; done = a.blobs.Lock(ctx) {
		// A lock takes a connection, so the locks of several servers can leave a pooler none
		// for the work. They must not all try again at once.
		done()
		if !jobs.Sleep(ctx, retryPause+rand.N(retryPause/2)) {
			return func() {}
		}
	}
	return done
}

// skip notes that a compaction is not kept.
func (a *Archive) skip(compacted int64) {
	a.mu.Lock()
	defer a.unlock()
	a.base = max(a.base, compacted)
	if a.opened != nil { // a history may turn up once the blobs can be listed
		if a.once("unlisted") {
			a.opt.Logger.Warn("the history cannot be read, so compactions do not continue it, if there is one" + hints.CheckHistory)
		}
		a.opened = &Opened{Revision: max(a.opened.Revision, compacted), Compacted: a.base, Done: true}
	}
}

// try is one attempt of Save. It returns an error if another attempt should follow.
func (a *Archive) try(ctx context.Context, log Log, freed Freed) error {
	a.mu.Lock()
	defer a.unlock()
	c, err := a.look(ctx)
	switch {
	case !a.active:
		a.base = max(a.base, freed.Compacted)
		return nil
	case err == nil, !a.opt.Shared && a.opened == nil: // the only writer knows the last segment
		err = a.save(ctx, log, freed, c)
	}
	if err != nil || len(a.unsaved) == 0 {
		jobs.Report(ctx, jobs.History, err)
	}
	if err != nil && ctx.Err() != nil {
		return err
	}
	lasted := a.noteFailure(err)
	if err != nil {
		if !a.givesUp(err, lasted) {
			if a.once("retry") {
				a.opt.Logger.WithError(err).Warn("the history cannot be written; compacted versions stay in the datastore while keelson tries again")
			}
			return err
		}
		if a.once("break") {
			a.opt.Logger.WithError(err).WithField("revision", freed.Compacted).Error("compacted versions could not be kept, so the history restarts at this revision; clients are not affected")
		}
		a.broken, a.base = true, max(a.base, freed.Compacted)
		if a.opened != nil || a.put(ctx, nil, freed.Compacted) != nil {
			return nil // the next segment records the break
		}
	}
	if freed.Complete {
		a.base, a.finished = max(a.base, freed.Compacted), a.last.number
		a.renew(ctx, c) // before the merge, which a stop interrupts: a restore trusts only finished compactions
		a.maintain(ctx)
	}
	return nil
}

// isOutage reports whether err says nothing about the history, because its database does not work at all.
func (a *Archive) isOutage(err error) bool {
	ofHistory := errors.Is(err, ErrRefused) || errors.Is(err, errNotKept) || errors.Is(err, eventlog.ErrCorrupt) || space.IsFull(err)
	return err != nil && a.opt.Shared && !ofHistory
}

// noteFailure takes the result of an attempt, and returns for how long the history itself has been failing.
func (a *Archive) noteFailure(err error) time.Duration {
	if err == nil || a.isOutage(err) {
		a.failing = time.Time{}
		return 0
	}
	if a.failing.IsZero() {
		a.failing = time.Now()
	}
	return time.Since(a.failing)
}

// givesUp decides whether to break the history, so that a failure of the history alone cannot fill the datastore.
func (a *Archive) givesUp(err error, lasted time.Duration) bool {
	switch {
	case a.isOutage(err): // nothing can be deleted either
		return false
	case a.said["break"]: // waiting would delay every compaction
		return true
	case space.IsFull(err), errors.Is(err, eventlog.ErrCorrupt):
		return true
	case errors.Is(err, errNotKept): // a failover between two reads looks the same, once
		return lasted >= retryPause
	case a.opt.Shared:
		return lasted >= refusalPatience
	}
	return lasted >= patience
}

func (a *Archive) save(ctx context.Context, log Log, freed Freed, c contents) error {
	events := a.opt.Events || slices.ContainsFunc(a.inForce(c), func(n note) bool { return n.events })
	seqs := slices.Concat(freed.Seqs, freed.Noise)
	slices.Sort(seqs)
	missing := make(map[int64]bool)
	if a.opt.Shared {
		for _, seq := range freed.Seqs {
			missing[seq] = true
		}
	}
	var payload []byte
	var stream codec.Stream
	step := localRecordsPerRead
	if a.opt.Shared {
		step = recordsPerRead
	}
	noise, unpacked := a.newNoise(c), int64(0)
	for len(seqs) > 0 {
		records, rest, err := a.records(ctx, log, seqs[:min(len(seqs), step)])
		if err != nil {
			return err
		}
		seqs = seqs[min(len(seqs), step)-len(rest):]
		for i := range records {
			r := &records[i]
			if !events && noise.repeats(r) {
				continue // it stays missing, so verify looks for it
			}
			delete(missing, r.Seq)
			switch {
			case r.Kind != eventlog.KindPut && r.Kind != eventlog.KindDelete:
			case events || !noise.has(r):
				payload = codec.Append(payload, r)
			default:
				payload = noise.count(payload, r)
			}
		}
		if len(seqs) == 0 { // before a segment says that this compaction was kept
			if err := a.verify(ctx, missing, freed.Compacted); err != nil {
				return err
			}
			if len(noise.tallies) > 0 {
				payload = codec.Append(payload, noise.tallies.Record())
			}
		}
		stream.Add(payload)
		payload = payload[:0]
		if stream.Len() >= segmentBytes || stream.Len() > 0 && len(seqs) == 0 {
			if err := a.put(ctx, stream.Seal(), freed.Compacted); err != nil {
				return err
			}
			unpacked += a.last.bytes
		}
		if stream.Len() == 0 && unpacked >= min(maxPackBytes, a.allowance(c, headroom.Noise)/4) { // one compaction can free far more than the history may take
			stream = codec.Stream{} // the merge needs its memory
			a.organize(ctx)
			unpacked = 0
		}
	}
	// Even a compaction that frees nothing needs a segment, or it would look like a break.
	if a.broken || a.last.number == 0 || a.last.through < freed.Compacted {
		return a.put(ctx, nil, freed.Compacted)
	}
	return nil
}

// LostValue takes the place of a value that was damaged before the history could keep it.
const LostValue = "keelson: this version's value was damaged and is lost; a backup may have it"

// records is log.Records, except that a damaged value costs only that value, not the history
// before it.
func (a *Archive) records(ctx context.Context, log Log, seqs []int64) (records []eventlog.Record, rest []int64, err error) {
	records, rest, err = log.Records(ctx, seqs)
	damaged, ok := errors.AsType[*eventlog.ValueError](err)
	if !ok {
		return records, rest, err
	}
	r := damaged.Record
	switch at := slices.Index(seqs, r.Seq); {
	case at < 0:
		return nil, nil, err
	case at > 0: // the next call begins with it
		records, rest, err = a.records(ctx, log, seqs[:at])
		return records, seqs[at-len(rest):], err
	}
	a.opt.Logger.WithError(err).WithField("revision", r.Revision.Main).Error("the value of a compacted version is damaged; the history marks it as lost")
	if r.Kind == eventlog.KindPut {
		r.Value = []byte(LostValue)
	}
	return []eventlog.Record{r}, seqs[1:], nil
}

// verify checks that the servers which deleted the missing records have kept them.
func (a *Archive) verify(ctx context.Context, missing map[int64]bool, compacted int64) error {
	if len(missing) == 0 {
		return nil
	}
	c, err := a.look(ctx)
	if err != nil {
		return err
	}
	if kept := chain(c.segments); len(kept) > 0 && kept[0].after >= compacted {
		return nil // the history does not claim them
	}
	all, recorded := slices.Concat(c.replaced, c.segments), c.newest().through >= compacted
	sortSegments(all)
	plain := slices.DeleteFunc(all, func(s segment) bool { return s.packed })
	packs := slices.DeleteFunc(c.segments, func(s segment) bool { return !s.packed })
	for _, s := range slices.Backward(slices.Concat(packs, plain)) {
		if s.thinnings > 0 && recorded {
			return nil // it has no list of them, but the server that recorded this compaction has made the same check
		}
		v := View{blobs: a.blobs, segments: []segment{s}, compacted: math.MaxInt64}
		err := v.Records(ctx, func(r *eventlog.Record) error {
			delete(missing, r.Seq)
			return nil
		})
		if err != nil || len(missing) == 0 {
			return err
		}
	}
	return errNotKept
}

// put adds a segment, which is empty if data is nil. It does not keep data.
func (a *Archive) put(ctx context.Context, data []byte, compacted int64) error {
	empty := data == nil
	if empty {
		data = codec.Seal(nil)
	}
	if a.opt.Shared { // a server whose wait for the lock timed out may have added one
		if _, err := a.look(ctx); err != nil {
			return err
		}
	}
	s := segment{number: a.last.number + 1, after: a.last.through, written: a.now().Unix(), bytes: int64(len(data))}
	if a.broken || a.last.through < a.base {
		s.number, s.after = s.number+spareNumbers, max(s.after, a.base)
		a.restarts++
	}
	s.through = max(s.after, compacted)
	u := unsaved{s, data, s.crosses(a.jumps)}
	err := a.flush(ctx)
	if err == nil {
		err = a.writeSegment(ctx, u)
	}
	switch {
	case err == nil && !empty:
		delete(a.said, "break")
		delete(a.said, "retry")
	case err == nil:
	case a.opt.Shared || ctx.Err() != nil || space.IsFull(err):
		return fmt.Errorf("write a segment: %w", err)
	default:
		if err := a.queue(u, err); err != nil {
			return err
		}
	}
	a.broken, a.last, a.stamps[s] = false, s, wallclock.Mark(time.Unix(s.written, 0))
	return nil
}

// queue keeps a segment in memory that could not be written.
func (a *Archive) queue(u unsaved, cause error) error {
	bytes := u.bytes
	for _, earlier := range a.unsaved {
		bytes += earlier.bytes
	}
	if bytes > maxUnsaved {
		return fmt.Errorf("more than %d MiB are waiting to be written: %w", maxUnsaved>>20, cause)
	}
	if len(a.unsaved) == 0 {
		a.opt.Logger.WithError(cause).Error("the history cannot be written; new parts wait in memory, and are lost if keelson stops before the error is fixed")
	}
	u.data = slices.Clone(u.data)
	a.unsaved = append(slices.Clip(a.unsaved), u)
	return nil
}

// flush writes the segments that wait in memory.
func (a *Archive) flush(ctx context.Context) error {
	for len(a.unsaved) > 0 {
		if err := a.writeSegment(ctx, a.unsaved[0]); err != nil {
			return err
		}
		if a.unsaved = a.unsaved[1:]; len(a.unsaved) == 0 {
			a.unsaved = nil
			a.opt.Logger.Info("the history can be written again")
		}
	}
	return nil
}

func (a *Archive) writeSegment(ctx context.Context, u unsaved) error {
	for _, g := range u.gaps {
		if err := a.write(ctx, g.name(), []byte("\n")); err != nil {
			return err
		}
	}
	return a.write(ctx, u.name(), u.data)
}

// write stores a blob. On a full disk, the oldest segments give way.
func (a *Archive) write(ctx context.Context, name string, data []byte) error {
	if _, ours := a.blobs.(*directory); !ours { // other Blobs may keep it
		data = slices.Clone(data)
	}
	for {
		bounded, cancel := context.WithTimeout(ctx, callTime)
		err := a.editor.Put(bounded, name, data)
		cancel()
		if !space.IsFull(err) {
			return err
		}
		c, listErr := read(ctx, a.editor)
		if listErr != nil || len(c.segments) == 0 {
			return err
		}
		if len(c.segments) > 1 {
			c.notes = nil // they go with the last segment
		}
		dropped := c.segments[:(len(c.segments)+1)/2]
		if remove(ctx, a.editor, slices.Concat(c.replaced, dropped), c.notes) != nil {
			return err
		}
		a.noteLoss(ctx, c, dropped[len(dropped)-1], true)
	}
}
