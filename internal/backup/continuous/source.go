package continuous

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/backup/agekey"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
	"github.com/keelson-io/keelson/internal/eventlog/lazy"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
)

var (
	errBadCopy = errors.New("a full copy cannot be used")
	errReached = errors.New("the selected state is reached") // ends a replay
)

// Source is a snapshot.Source with a state of a backup. It has only the live keys, unless the
// query asked for history. Records have their times.
type Source struct {
	Timeline int64
	Time     time.Time // of the last change, or of the full copy
	Warnings []string  // for the operator

	query   Query
	id      string // of the timeline
	base    fullCopy
	parent  *Source // has the keys of base, if that is a parent state
	spool   *spool  // the parts of base, then the segments of the log
	state   mvcc.State
	changed map[string]int64 // the seq of the last change of each key in the log; nil for history

	position eventlog.Position // of the last record that belongs to the state
	seq      int64
	reached  bool // the replay stopped at the selected state, and not at the end of the chain
	complete bool // the selected revision is replayed; only changes without a revision can follow

	stopTime     int64 // of the first record after query.At; 0 if there is none
	stopPosition eventlog.Position
	undated      bool // the state has a change of users or roles that may be from after query.At
}

// load reads a full copy, and replays the log on it.
func (b *Backup) load(ctx context.Context, t *objects, base fullCopy, q Query) (_ *Source, err error) {
	s := &Source{Timeline: t.number, Time: time.Unix(base.time, 0), query: q, base: base, position: eventlog.Position(base.position)}
	if !q.History {
		s.changed = make(map[string]int64)
	}
	if s.spool, err = newSpool(q.Aside, b.bytes(t, base)); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = s.Close() // a temporary file
		}
	}()
	p := newReplay(base.revision)
	if slices.Contains(t.fulls, base) {
		s.id, err = s.loadCopy(ctx, b, p)
	} else {
		s.id, err = s.loadParent(ctx, b, p)
	}
	if errors.Is(err, errDamaged) {
		return nil, fmt.Errorf("%w: %w", errBadCopy, err)
	} else if err != nil {
		return nil, err
	}
	if err = s.endBatch(p); err == nil {
		err = s.loadLog(ctx, b, t, p)
	}
	ended := err == nil || errors.Is(err, errDamaged) || errors.Is(err, agekey.ErrNoKey)
	s.state, s.reached = p.result(), errors.Is(err, errReached) || s.complete && ended
	if s.state.Compacted = s.state.Revision; q.History {
		s.state.Compacted = base.revision
	}
	if n := len(t.fulls); err == nil && n > 0 && int64(s.position) < t.fulls[n-1].position {
		last := t.fulls[n-1]
		err = damaged(last.name(), "the batches %d to %d before it are missing", s.position+1, last.position)
	}
	if s.undated && !q.History {
		s.Warnings = append(s.Warnings, fmt.Sprintf("this state includes changes of users or roles that may be from after that time: "+
			"check them after the restore, or select a time before %s", s.Time.Format(time.RFC3339)))
	}
	switch {
	case s.stopTime != 0:
		if err = s.checkClock(ctx, b, t); err == nil {
			return s, nil
		}
	case err == nil || s.reached:
		return s, nil
	case errors.Is(err, errDamaged) && q.proof:
		return nil, fmt.Errorf("%w; the states between revision %d and the next full copy cannot be restored, but the live data is not affected", err, s.state.Revision)
	case errors.Is(err, errDamaged):
		return nil, s.withLastRestorable(err)
	}
	return nil, err
}

// bytes returns the stored size of a full copy and the log after it.
func (b *Backup) bytes(t *objects, base fullCopy) (n int64) {
	for _, name := range t.attached[base] {
		n += b.sizes[name]
	}
	for _, o := range t.after(eventlog.Position(base.position)) {
		n += o.size
	}
	return n
}

// manifest fetches the manifest of a full copy, and verifies that it belongs to its timeline.
func (b *Backup) manifest(ctx context.Context, c fullCopy) (manifest frame, err error) {
	if manifest, err = b.named(ctx, c.name()); err != nil {
		return manifest, err
	}
	switch start, err := b.named(ctx, fmt.Sprintf(timelineName, c.timeline)); {
	case err == nil && start.ID != manifest.ID:
		if i := slices.IndexFunc(b.timelines, func(t *objects) bool { return t.number == c.timeline }); i >= 0 {
			err = b.checkStart(ctx, b.timelines[i], start.ID)
		}
		return manifest, cmp.Or(err, damaged(c.name(), "it belongs to another backup"))
	case err != nil && !errors.Is(err, errDamaged): // a restore does not need that object
		return manifest, err
	}
	return manifest, nil
}

// readCopy calls fn with the manifest and then the parts of a full copy. It returns the manifest.
func (b *Backup) readCopy(ctx context.Context, c fullCopy, fn func(name string, f frame) error) (manifest frame, err error) {
	if manifest, err = b.manifest(ctx, c); err != nil {
		return manifest, err
	}
	if err := fn(c.name(), manifest); err != nil {
		return manifest, err
	}
	var parts []string
	for i := range c.parts {
		parts = append(parts, c.part(i))
	}
	var read int64
	return manifest, b.fetch(ctx, parts, func(name string, f frame) error {
		if f.ID != manifest.ID || f.Name != name || name != c.part(read) {
			return damaged(name, "it has the content of another object")
		}
		read++
		return fn(name, f)
	})
}

// loadCopy returns the ID of the timeline.
func (s *Source) loadCopy(ctx context.Context, b *Backup, p *replay) (string, error) {
	manifest, err := b.readCopy(ctx, s.base, func(name string, f frame) error {
		data, err := f.segment(name, b.keys)
		switch {
		case err != nil:
			return err
		case name == s.base.name():
			return new(decoder).each(name, data, p.apply)
		}
		return s.spool.add(data)
	})
	return manifest.ID, err
}

func (s *Source) loadLog(ctx context.Context, b *Backup, t *objects, p *replay) error {
	var d decoder
	var last header
	apply := func(name string, f frame) error {
		last = f.header
		data, err := f.segment(name, b.keys)
		if err == nil {
			err = s.spool.add(data)
		}
		if err != nil {
			return err
		}
		err = d.each(name, data, func(r *eventlog.Record) error {
			switch {
			case int64(r.Position) <= s.base.position:
				return nil
			case r.Position > s.position+1 || s.seq != 0 && r.Seq != s.seq+1:
				return damaged(name, "its records are out of order")
			}
			return s.add(p, r, max(r.Time, f.Times[r.Position]), f.Time)
		})
		if err != nil {
			return err
		}
		if s.position != f.End.Position {
			return damaged(name, "its last records are missing")
		}
		return s.endBatch(p)
	}
	err := b.chain(ctx, t, s.id, s.position, apply)
	// A listing can lag, so only a missing name ends the log. A running server is followed up to now.
	for now := time.Now().Unix(); err == nil && !s.complete; {
		name := fmt.Sprintf(logName, t.number, s.position+1)
		data, getErr := b.bucket.Get(ctx, name)
		if errors.Is(getErr, fs.ErrNotExist) {
			break
		} else if getErr != nil {
			return fmt.Errorf("%w: %w", errHidden, getErr)
		}
		frames, parseErr := parseFrames(name, data)
		if parseErr != nil {
			return parseErr
		}
		f := frames[0]
		if f.ID != s.id || f.After.Position != s.position || last.End.Batch != "" && f.After != last.End {
			return damaged(name, "it does not continue the previous segment")
		}
		if err = apply(name, f); f.Time >= now {
			break
		}
	}
	return err
}

// add applies a record of the log, unless it is after the selected state. written is 0 if unknown.
func (s *Source) add(p *replay, r *eventlog.Record, written, shipped int64) error {
	if r.Position > s.position {
		if err := s.endBatch(p); err != nil {
			return err
		}
	}
	switch q := s.query; {
	case q.Revision != 0 && r.Revision.Main > q.Revision, q.seq != 0 && r.Seq > q.seq:
		return errReached
	case !q.At.IsZero() && written > q.At.Unix():
		s.stopTime, s.stopPosition = written, r.Position
		return errReached
	}
	// A repair that loses only values keeps all batches, so its timeline continues.
	if r.Kind == eventlog.KindDelete && r.Revision.Main-p.state.Revision >= bump.Restore {
		s.Warnings = append(s.Warnings, "a repair deleted damaged keys that the backup has: "+
			"to restore them, without the changes since the repair, "+useRestore(s.Timeline, p.state.Revision))
	}
	s.position, s.seq = r.Position, r.Seq
	if written != 0 {
		s.Time, s.undated = time.Unix(written, 0), false
	} else if at := s.query.At; !at.IsZero() && shipped > at.Unix() && r.Kind.IsAuth() && !lazy.Record(r) {
		s.undated = true // only the tap knew its time, and a restart or a long outage empties the tap
	}
	if isVersion(r) && s.changed != nil {
		s.changed[string(r.Key)] = r.Seq
	}
	return p.apply(r)
}

func (s *Source) endBatch(p *replay) error {
	p.endBatch()
	q := s.query
	s.complete = q.Revision != 0 && p.state.Revision >= q.Revision
	// Users and leases change without a revision, so a restore continues up to the next one.
	if s.complete && (q.History || p.state.Revision > q.Revision) || q.exact && s.position >= q.position {
		return errReached
	}
	return nil
}

func isVersion(r *eventlog.Record) bool {
	return r.Kind == eventlog.KindPut || r.Kind == eventlog.KindDelete
}

// State implements snapshot.Source.
func (s *Source) State() mvcc.State { return s.state }

// Records implements snapshot.Source.
func (s *Source) Records(ctx context.Context, fn func(*eventlog.Record) error) error {
	if s.parent != nil {
		err := s.parent.Records(ctx, func(r *eventlog.Record) error {
			if s.changed[string(r.Key)] != 0 {
				return nil
			}
			return fn(r)
		})
		if err != nil {
			return err
		}
	}
	var d decoder
	for i := range s.spool.ends {
		data, err := s.spool.get(i)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		inLog := int64(i) >= s.base.parts
		err = d.each("a downloaded segment", data, func(r *eventlog.Record) error {
			switch {
			case inLog && (!isVersion(r) || int64(r.Position) <= s.base.position || r.Seq > s.seq):
				return nil
			case s.changed != nil && (s.changed[string(r.Key)] != r.Seq || r.Kind == eventlog.KindDelete): // a full copy has no seqs
				return nil
			}
			r.Seq, r.Position = 0, 0
			return fn(r)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Close implements snapshot.Source.
func (s *Source) Close() error {
	if s.parent != nil {
		return errors.Join(s.parent.Close(), s.spool.file.Close())
	}
	return s.spool.file.Close()
}
