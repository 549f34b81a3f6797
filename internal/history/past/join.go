package past

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/kube/kubemeta"
	"github.com/keelson-io/keelson/internal/snapshot"
)

// ErrOtherHistory: a Part does not belong to the history of the newest Part.
var ErrOtherHistory = errors.New("it has another history")

// Part is one of the places that Join reads, such as a backup.
type Part struct {
	Name string // for messages

	// Revision is the newest revision in the place. If it is 0, Join opens the place to
	// find out.
	Revision int64

	// ID is the same for all backups of the same data; empty if unknown.
	ID string

	// Taken is the time of the backup; zero means now. If Exact is set, no later revision
	// existed at that time. Otherwise the backup may be older than Taken.
	Taken time.Time
	Exact bool

	Open func(ctx context.Context) (Reader, error)
}

// openPart is a Part with its Reader, which is nil unless the part is waiting to be read.
type openPart struct {
	Part
	reader Reader
}

// joiner is a Join in progress.
type joiner struct {
	parts []openPart // the highest revision first
	skip  func(p *Part, why error) error

	newest int // index of the part with the latest time
	joined *indexedReader
	used   []int           // indexes of the joined parts
	ids    map[string]bool // their IDs
}

// Join returns a Reader that shows all parts as the history of one store. The Reader answers
// without reading the parts again, and many goroutines may use it. Join reads one part after
// the other and keeps each version once.
//
// The newest part decides which history is shown. Join calls leave for each part with another
// history (ErrOtherHistory), and for each part that it cannot read. If leave returns nil, Join
// continues without that part.
//
// The changes between the end of a part and the compact revision of the next part are not
// fully known: see Version.Unseen.
func Join(ctx context.Context, parts []Part, aside snapshot.Aside, leave func(p *Part, why error) error) (_ Reader, err error) {
	j := &joiner{skip: leave, ids: make(map[string]bool)}
	defer func() {
		for _, p := range j.parts {
			if p.reader != nil {
				err = errors.Join(err, p.reader.Close())
			}
		}
	}()
	if err := j.order(ctx, parts); err != nil {
		return nil, err
	}
	for i := range j.parts {
		if err := j.addPart(ctx, i, aside); err != nil {
			if j.joined != nil {
				err = j.joined.values.close(err)
			}
			return nil, err
		}
	}
	if j.joined == nil {
		return nil, errors.New("none of the sources can be read")
	}
	return j.joined.finish(), nil
}

// order sorts the parts by their newest revisions, the latest first.
func (j *joiner) order(ctx context.Context, parts []Part) (err error) {
	now := time.Now()
	for _, p := range parts {
		if p.Taken.IsZero() {
			p.Taken = now
		}
		var r Reader
		if p.Revision == 0 {
			if r, err = p.Open(ctx); err != nil {
				if err := j.skipPart(ctx, &p, err); err != nil {
					return err
				}
				continue
			}
			p.Revision, _ = r.Revisions()
		}
		j.parts = append(j.parts, openPart{p, r})
	}
	slices.SortStableFunc(j.parts, func(a, b openPart) int {
		return cmp.Or(cmp.Compare(b.Revision, a.Revision), b.Taken.Compare(a.Taken))
	})
	for i, o := range j.parts {
		if o.Taken.After(j.parts[j.newest].Taken) {
			j.newest = i
		}
	}
	return nil
}

// addPart adds a part. The parts before it have later revisions.
func (j *joiner) addPart(ctx context.Context, i int, aside snapshot.Aside) error {
	p, r := &j.parts[i].Part, j.parts[i].reader
	if j.joined != nil && j.joined.compacted == 0 && j.ids[p.ID] && r == nil && !j.joined.hasRuns() {
		j.joined.mark(p) // the joined parts already have every revision since the first
		return nil
	}
	if r == nil {
		var err error
		if r, err = p.Open(ctx); err != nil {
			return j.skipPart(ctx, p, err)
		}
	}
	j.parts[i].reader = nil
	p.Revision, _ = r.Revisions()
	if err := errors.Join(j.read(ctx, i, r, aside), r.Close()); err != nil {
		return j.skipPart(ctx, p, err)
	}
	j.joined.mark(p)
	j.used = append(j.used, i)
	if p.ID != "" {
		j.ids[p.ID] = true
	}
	return nil
}

// skipPart asks the caller whether to continue without a part.
func (j *joiner) skipPart(ctx context.Context, p *Part, why error) error {
	if ctx.Err() != nil {
		return why
	}
	return j.skip(p, why)
}

// read adds the versions of a part.
func (j *joiner) read(ctx context.Context, i int, r Reader, aside snapshot.Aside) error {
	if j.joined != nil {
		err := j.joined.extend(ctx, r)
		if !errors.Is(err, ErrOtherHistory) || i != j.newest {
			return err
		}
		// The parts so far are older, but have later revisions: they are from before a
		// restore.
		for _, n := range j.used {
			if err := j.skip(&j.parts[n].Part, err); err != nil {
				return err
			}
		}
		if err := j.joined.values.close(nil); err != nil {
			return err
		}
		j.joined, j.used = nil, nil
		clear(j.ids)
	}
	joined := newIndexedReader(aside)
	if err := joined.load(ctx, r); err != nil {
		return joined.values.close(err)
	}
	j.joined = joined
	return nil
}

// mark records the time of a part's newest revision.
func (c *indexedReader) mark(p *Part) {
	c.marks = slices.Insert(c.marks, 0, mark{p.Revision, p.Taken, p.Exact})
}

// olderVersions has the versions that a part adds to a key.
type olderVersions struct {
	versions []storedVersion
	ended    bool // a known version follows
	dropped  bool // the next versions are missing in the other parts
}

// extend adds older versions from r, and the times that c lacks. The newest revision of r must
// not be later than that of c. After ErrOtherHistory, c is unchanged.
//
// A store never changes its past. If both have the same history, they agree on every revision
// that both must still have. Only noise may be missing: a server that keeps its history leaves
// that out.
func (c *indexedReader) extend(ctx context.Context, r Reader) error {
	newest, compacted := r.Revisions()
	added, was := make(map[string]*olderVersions), *c.values
	var dated []*storedVersion // these got their time from r
	var unkept []unkept
	exact := make(map[string][]storedVersion) // what r has of the runs in c
	c.parts++
	lost := maphash.String(c.seed, archive.LostValue) // it may have been any value
	err := r.Versions(ctx, everything(r, &unkept), func(v *Version) error {
		versions, sum := c.versions[string(v.Key)], maphash.Bytes(c.seed, v.Value)
		at, there := slices.BinarySearchFunc(versions, v.Revision, func(s storedVersion, revision int64) int { return cmp.Compare(s.revision, revision) })
		next := firstAfter(versions, max(v.Revision, v.ThinnedUntil))
		switch {
		case next > 0 && versions[next-1].thinnedUntil >= v.Revision, v.Thinned > 0 && next > at: // one side has thinned them out
			for i := at; i < next; i++ {
				versions[i].part = c.parts
			}
			if v.Thinned > 0 && at == 0 && !there { // the run begins before the known versions
				break
			}
			if o := added[string(v.Key)]; o != nil {
				o.ended = true
			}
			s, err := c.store(v, sum)
			exact[string(v.Key)] = append(exact[string(v.Key)], s)
			return err
		case there && (versions[at].sum == sum || versions[at].sum == lost || sum == lost) && versions[at].deleted == v.Deleted:
			if o := added[string(v.Key)]; o != nil {
				o.ended = true
			}
			versions[at].part = c.parts
			if versions[at].time == 0 && !v.Time.IsZero() {
				versions[at].time, dated = v.Time.UnixNano(), append(dated, &versions[at])
			}
			return nil
		case there, at > 0, (v.Revision > c.compacted || compacted >= c.compacted) && !kubemeta.MayBeHeartbeat(v.Key):
			return fmt.Errorf("%w: revision %d wrote something else to %q", ErrOtherHistory, v.Revision, v.Key)
		}
		o := added[string(v.Key)]
		if o == nil {
			o = &olderVersions{}
			added[string(v.Key)] = o
		}
		if o.dropped = o.dropped || v.Revision > c.compacted; o.dropped {
			return nil
		}
		s, err := c.store(v, sum)
		o.versions, o.ended = append(o.versions, s), next > at
		return err
	})
	if err == nil && compacted < c.compacted {
		err = c.prepend(added, newest)
	}
	if err != nil {
		c.values.rewind(was)
		for _, s := range dated {
			s.time = 0
		}
		return err
	}
	for key, versions := range exact {
		c.versions[key] = fillRuns(c.versions[key], versions, newest)
	}
	c.extendUnkept(unkept, compacted, newest)
	if compacted < c.compacted {
		if newest < c.compacted {
			c.gaps = slices.Insert(c.gaps, 0, gap{newest, c.compacted})
		}
		c.compacted = compacted
	}
	return nil
}

// prepend puts the added versions before the known ones. They come from a part whose newest
// revision is newest. It fails if the known versions cannot follow from that part.
func (c *indexedReader) prepend(added map[string]*olderVersions, newest int64) error {
	for key, versions := range c.versions {
		for _, s := range versions[:firstAfter(versions, newest)] {
			if s.part != c.parts && s.thinned == 0 && !kubemeta.MayBeHeartbeat([]byte(key)) {
				return fmt.Errorf("%w: it does not have revision %d, which wrote %q", ErrOtherHistory, s.revision, key)
			}
		}
	}
	for key, o := range added {
		if o.dropped {
			delete(added, key)
			continue
		}
		last := o.versions[len(o.versions)-1]
		if o.ended || last.deleted {
			continue
		}
		// The key existed at the end of this part, and was deleted before the next one.
		if newest >= c.compacted {
			if kubemeta.MayBeHeartbeat([]byte(key)) {
				delete(added, key)
				continue
			}
			return fmt.Errorf("%w: revision %d of %q is missing later", ErrOtherHistory, last.revision, key)
		}
		until := c.compacted
		if next := c.versions[key]; len(next) > 0 {
			if next[0].deleted || next[0].created <= newest {
				continue
			}
			until = min(until, next[0].created-1)
		}
		if until > newest {
			o.versions = append(o.versions, storedVersion{revision: until, deleted: true})
		}
	}
	for key, o := range added {
		c.versions[key] = append(o.versions, c.versions[key]...)
	}
	return nil
}
