package continuous

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/segment"
	"github.com/keelson-io/keelson/internal/snapshot/datalog"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// parent is the state of an earlier timeline that a timeline's data was restored from. It stands in
// for the first full copy, whose upload can take longer than the server runs, and which can be damaged.
type parent struct {
	Timeline int64             `json:"timeline"`
	ID       string            `json:"id"`
	Position eventlog.Position `json:"position"`
	Seq      int64             `json:"seq,omitempty"` // 0 if the state is a full copy
	Revision int64             `json:"revision"`
}

// Branch returns the timeline and revision that t was restored from, or zeros if that is not recorded.
func (t Timeline) Branch() (timeline, revision int64) {
	return t.start.Parent.Timeline, t.start.Parent.Revision
}

// Seed describes restored data before its first write. The zero value matches no data.
type Seed struct {
	Data     string            `json:"data"` // driver.Log.Name
	Position eventlog.Position `json:"position"`
	Revision int64             `json:"revision"`
	Parent   parent            `json:"parent"`
	Newest   bool              `json:"newest,omitempty"`   // the restore asked for the newest state
	Imported bool              `json:"imported,omitempty"` // a migration has brought the data back from another datastore
}

// SnapshotSeed describes data that was restored under this name from a snapshot at this revision.
// Its parent has no timeline, so it stands in for no full copy.
func SnapshotSeed(name string, revision int64) Seed {
	return Seed{Data: name, Parent: parent{Revision: revision}, Newest: true}
}

// Save writes layout.RestoredFrom. Root may call it, so it follows no link that the owner of dir has put there.
func (s Seed) Save(dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	text, _ := json.Marshal(s) // has only strings and numbers
	_ = root.Remove(layout.RestoredFrom)
	return errors.Join(root.WriteFile(layout.RestoredFrom, text, 0o600), root.Close())
}

// takeSeed moves layout.RestoredFrom into memory, since it is only valid until the data is changed by other means.
func (o *Options) takeSeed() {
	if o.DataDir == "" {
		return
	}
	file := filepath.Join(o.DataDir, layout.RestoredFrom)
	var seed Seed
	if text, err := os.ReadFile(file); err == nil && os.Remove(file) == nil && json.Unmarshal(text, &seed) == nil && o.Seed.Data == "" {
		o.Seed = seed
	}
}

// Seeding returns target, which fills in seed once it has all of s under this name.
func (s *Source) Seeding(target datalog.Target, name string, seed *Seed) datalog.Target {
	from := parent{s.Timeline, s.id, s.position, s.seq, s.state.Revision}
	newest := s.query.Timeline == 0 && s.query.Revision == 0 && s.query.At.IsZero()
	return seedingTarget{target, func(head eventlog.Head) {
		*seed = Seed{Data: name, Position: head.Position, Revision: head.Revision, Parent: from, Newest: newest}
	}}
}

// missed reports whether previous has writes that reached the backup after the restore of this data.
func (s Seed) missed(data string, previous Timeline) bool {
	return s.Newest && s.Data == data && previous.Restorable() && !previous.unusedRestore() && previous.Newest.Revision > s.Parent.Revision
}

type seedingTarget struct {
	datalog.Target
	finished func(eventlog.Head)
}

// Begin implements datalog.Target.
func (t seedingTarget) Begin(ctx context.Context) (datalog.Import, error) {
	log, err := t.Target.Begin(ctx)
	if err != nil {
		return nil, err
	}
	return seedingImport{log, t.finished}, nil
}

type seedingImport struct {
	datalog.Import
	finished func(eventlog.Head)
}

// Finish implements datalog.Import.
func (i seedingImport) Finish(ctx context.Context, head eventlog.Head) error {
	err := i.Import.Finish(ctx, head)
	if err == nil {
		i.finished(head)
	}
	return err
}

// seeded moves the start of a timeline back to the restore, if the data came from this backup and
// the log still has every write since.
func (s *Shipper) seeded(ctx context.Context, b *Backup, h header) (header, error) {
	seed := s.Seed
	if h.Reason != reasonRestored || seed.Data == "" || seed.Data != s.name || seed.Position > h.End.Position {
		return h, nil
	}
	if _, bases, err := b.parentBases(ctx, seed.Parent); len(bases) == 0 { // it has expired since the restore
		return h, err
	}
	start, err := b.named(ctx, fmt.Sprintf(timelineName, seed.Parent.Timeline))
	if err == nil && seed.Position < h.End.Position {
		_, err = s.Tap.read(ctx, seed.Position, 1)
	}
	switch {
	case errors.Is(err, errDamaged), errors.Is(err, eventlog.ErrCompacted), err == nil && start.ID != seed.Parent.ID:
		return h, nil
	case err != nil:
		return h, err
	}
	h.Revision, h.Parent = seed.Revision, seed.Parent
	h.End, err = s.Tap.pointAt(ctx, seed.Position)
	return h, err
}

// copies returns the full copies of a timeline. Until it has one, that is its parent state, if any.
func (b *Backup) copies(ctx context.Context, t *objects) ([]fullCopy, error) {
	if len(t.fulls) > 0 {
		return t.fulls, nil
	}
	return b.standIn(ctx, t, Query{})
}

// standIn returns the parent state of a timeline in the form of a full copy, if q can build on it.
func (b *Backup) standIn(ctx context.Context, t *objects, q Query) ([]fullCopy, error) {
	start, err := b.named(ctx, fmt.Sprintf(timelineName, t.number))
	if errors.Is(err, errDamaged) {
		return nil, nil
	}
	c := fullCopy{timeline: t.number, position: int64(start.End.Position), revision: start.Revision, time: start.Time}
	if err != nil || start.Parent == (parent{}) || start.Parent.Timeline >= t.number || !q.before(c) {
		return nil, err
	}
	if len(t.fulls) == 0 && b.lostCopy(t) == nil {
		return []fullCopy{c}, nil
	}
	// The log may have expired or vanished with the copy, and must not pass for an empty one.
	// The caller verifies the position of an exact state.
	unbroken := len(t.log) > 0 && t.log[0].first <= start.End.Position+1 || len(t.fulls) > 0 && t.fulls[0].position == c.position
	if !unbroken && !q.exact {
		return nil, nil
	}
	if _, bases, err := b.parentBases(ctx, start.Parent); len(bases) == 0 {
		return nil, err
	}
	return []fullCopy{c}, nil
}

// parentBases returns the timeline of a parent state, and the full copies that lead to it, the best first.
func (b *Backup) parentBases(ctx context.Context, from parent) (*objects, []fullCopy, error) {
	i := slices.IndexFunc(b.timelines, func(t *objects) bool { return t.number == from.Timeline })
	if i < 0 {
		return nil, nil, nil
	}
	t := b.timelines[i]
	q := Query{Revision: from.Revision, exact: true}
	bases := slices.DeleteFunc(q.bases(t, t.fulls), func(c fullCopy) bool { return c.position > int64(from.Position) })
	if len(bases) > 0 {
		return t, bases, nil
	}
	bases, err := b.standIn(ctx, t, q)
	return t, bases, err
}

// loadParent is loadCopy for the result of standIn.
func (s *Source) loadParent(ctx context.Context, b *Backup, p *replay) (id string, err error) {
	name := fmt.Sprintf(timelineName, s.Timeline)
	start, err := b.named(ctx, name)
	if err != nil {
		return "", err
	}
	from := start.Parent
	lost := damaged(name, "the state of timeline %d that it was restored from is missing", from.Timeline)
	t, bases, err := b.parentBases(ctx, from)
	if len(bases) == 0 || from.Timeline >= s.Timeline {
		return "", cmp.Or(err, lost)
	}
	q := Query{Aside: s.query.Aside, exact: true, position: from.Position, seq: from.Seq}
	if s.parent, err = b.readTimeline(ctx, t, bases, q); err != nil {
		return "", err
	}
	state := s.parent.state
	if s.parent.id != from.ID || s.parent.position != from.Position || state.Revision != from.Revision {
		return "", lost
	}
	state.Alarms = slices.DeleteFunc(slices.Clone(state.Alarms), func(a mvcc.Alarm) bool {
		return a.Alarm == int32(pb.AlarmType_NOSPACE) // as the restore did
	})
	return start.ID, new(decoder).each(name, segment.Seal(encodeState(state)), p.apply)
}
