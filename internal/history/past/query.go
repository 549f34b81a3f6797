package past

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/history/historypb"
)

// queryReader is a Reader of a history with an index: a server's, or a stored one.
type queryReader struct {
	retained
	call func(context.Context, *historypb.VersionsRequest, func(*historypb.VersionsResponse) error) error

	keys keyCache
}

// Live implements Reader.
func (r *queryReader) Live(ctx context.Context, sel Selection, revision int64, fn func(*Version) error) error {
	if revision == 0 || revision >= r.compacted {
		return r.Reader.Live(ctx, sel, revision, fn)
	}
	if err := cmp.Or(checkRevision(revision, r.compacted, r.oldest), r.jumps.check(revision)); err != nil {
		return err
	}
	if err := r.reportUnkept(ctx, sel, &historypb.Query{Pick: historypb.Query_STATE, Until: revision}); err != nil {
		return err
	}
	for i, one := range sel.Ranges {
		q := &historypb.Query{Pick: historypb.Query_STATE, Until: revision, Oldest: r.oldest, IgnoreStatus: sel.IgnoreStatus}
		runs, err := r.narrow(ctx, Selection{Ranges: []Range{one}, Match: sel.Match}, q)
		if err != nil {
			return err
		}
		for part := range slices.Chunk(runs, maxRuns) {
			if err := r.ask(ctx, sel, rangesOf(part), q, func(v *Version) error {
				if first, _ := sel.find(v.Key); first != i {
					return nil
				}
				if err := sel.checkThinned(v, revision); err != nil {
					return err
				}
				return fn(v)
			}); err != nil {
				return err
			}
		}
	}
	return nil
}

// Versions implements Reader. All versions come in order of revision.
func (r *queryReader) Versions(ctx context.Context, sel Selection, fn func(*Version) error) error {
	r.jumps.report(sel)
	newest, _ := r.Revisions()
	q := &historypb.Query{
		Pick: historypb.Query_Pick(sel.Pick), After: sel.After, Until: newest, Oldest: r.oldest,
		Revisions: sel.Revisions, Time: sel.Since.Unix(), Before: sel.Before, IgnoreStatus: sel.IgnoreStatus, Writers: sel.Writers,
	}
	if err := r.reportUnkept(ctx, sel, &historypb.Query{After: sel.After, Until: newest}); err != nil {
		return err
	}
	if !sel.Since.IsZero() && sel.Pick != PickMoment {
		last, _, err := r.around(ctx, sel, q.Time-1)
		if err != nil {
			return err
		}
		q.After = max(q.After, last)
	}
	if !sel.Until.IsZero() {
		_, next, err := r.around(ctx, sel, sel.Until.Add(time.Minute).Unix()) // an object's own time can precede the store's
		if err != nil {
			return err
		}
		q.Until = cmp.Or(next, newest)
	}
	runs, err := r.narrow(ctx, sel, q)
	if err != nil {
		return err
	}
	return r.ask(ctx, sel, rangesOf(runs), q, fn)
}

// around returns the last selected revision up to a Unix time and the first one after it; 0 if there is none.
func (r *queryReader) around(ctx context.Context, sel Selection, at int64) (last, next int64, err error) {
	newest, _ := r.Revisions()
	err = r.stream(ctx, sel.Ranges, &historypb.Query{Pick: historypb.Query_MOMENT, Until: newest, Time: at}, func(v *Version) error {
		if v.Time.Unix() <= at {
			last = max(last, v.Revision)
		} else {
			next = v.Revision
		}
		return nil
	})
	return last, next, err
}

// ask calls fn with the selected versions of the ranges.
func (r *queryReader) ask(ctx context.Context, sel Selection, ranges []Range, q *historypb.Query, fn func(*Version) error) error {
	return r.stream(ctx, ranges, q, func(v *Version) error {
		if _, ok := sel.find(v.Key); !ok {
			return nil
		}
		r.jumps.mark(v)
		return fn(v)
	})
}

// narrow returns the keys to ask for. To apply sel.Match, it lists the keys that q can return.
func (r *queryReader) narrow(ctx context.Context, sel Selection, q *historypb.Query) (all []run, _ error) {
	query := &historypb.Query{KeysOnly: true, After: q.After, Oldest: r.oldest}
	query.Until, _ = r.Revisions()
	if q.Pick == historypb.Query_STATE {
		query.Pick, query.Until = q.Pick, q.Until
	}
	for _, one := range sel.Ranges {
		if sel.Match == nil || one == Key(one.From) || q.Pick == historypb.Query_DELETIONS && !q.Before {
			all = append(all, run{Range: one})
			continue
		}
		id := listing{Range: one, after: query.After, revision: query.Until, state: query.Pick == historypb.Query_STATE}
		runs, err := r.keys.runs(ctx, id, sel.Match, func(add func([]byte) error) error {
			return r.stream(ctx, []Range{one}, query, func(v *Version) error { return add(v.Key) })
		})
		if err != nil {
			return nil, err
		}
		all = append(all, runs...)
	}
	return all, nil
}

// maxStalls is how often in a row a call may fail without progress.
const maxStalls = 3

// stream makes the calls for one query. It continues where a compaction or a slow reader has interrupted it.
func (r *queryReader) stream(ctx context.Context, ranges []Range, q *historypb.Query, fn func(*Version) error) error {
	request := &historypb.VersionsRequest{Query: q, Ranges: wireRanges(ranges)}
	at := position{byKey: q.KeysOnly || q.Pick == historypb.Query_STATE, runs: make(map[string]int64)}
	for stalls := 0; len(ranges) > 0; stalls++ {
		var next, oldest int64
		var refused error
		resumed := at
		err := r.call(ctx, request, func(resp *historypb.VersionsResponse) error {
			if resp.Revisions != nil && !resp.Revisions.Queries {
				return errNoQueries
			}
			next, oldest = resp.Next, max(oldest, resp.Revisions.GetOldest())
			for v := range versionsIn(resp) {
				if at.precedes(v) {
					at.revision, at.key, stalls = v.Revision, v.Key, 0
				}
				if v.Tally == nil && !resumed.admit(v) {
					continue
				}
				if refused = cmp.Or(ctx.Err(), fn(v)); refused != nil {
					return refused
				}
			}
			return nil
		})
		switch interrupted := errors.Is(err, rpctypes.ErrCompacted) || status.Code(err) == codes.DeadlineExceeded; {
		case err == nil && next != 0:
			q.From = next
		case refused != nil || !interrupted:
			return err
		case stalls >= maxStalls:
			r.oldest = max(r.oldest, min(oldest, r.compacted)) // so that the next question can succeed
			return err
		case !at.byKey:
			q.From = max(q.From, at.revision)
		}
	}
	return nil
}

// position is the last version that a query has delivered.
type position struct {
	byKey    bool
	revision int64
	key      []byte
	runs     map[string]int64 // where the last thinned run of each key ends
}

// admit reports whether a continued answer has not delivered v yet. A run that was thinned out
// meanwhile is moved up to the position.
func (p position) admit(v *Version) bool {
	if v.Thinned == 0 || p.byKey {
		return p.precedes(v)
	}
	if v.ThinnedUntil <= p.runs[string(v.Key)] || !p.precedes(&Version{Key: v.Key, Revision: v.ThinnedUntil}) {
		return false
	}
	p.runs[string(v.Key)], v.Revision = v.ThinnedUntil, max(v.Revision, p.revision)
	return true
}

func (p position) precedes(v *Version) bool {
	if p.byKey || p.revision == v.Revision {
		return bytes.Compare(p.key, v.Key) < 0
	}
	return p.revision < v.Revision
}

func wireRanges(ranges []Range) []*historypb.Range {
	wire := make([]*historypb.Range, len(ranges))
	for i, r := range ranges {
		wire[i] = &historypb.Range{Key: []byte(cmp.Or(r.From, "\x00")), RangeEnd: []byte(cmp.Or(r.End, "\x00"))}
	}
	return wire
}

// versionsIn yields the versions and tallies of a response.
func versionsIn(resp *historypb.VersionsResponse) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		for _, m := range resp.Versions {
			v := &Version{
				Key: m.Key, Value: m.Value, Revision: m.ModRevision, Created: m.CreateRevision, Lease: m.Lease, Deleted: m.Deleted,
				Time: timeOf(m.Time), Before: m.Before, Thinned: m.Thinned, ThinnedUntil: m.ThinnedUntil, Purged: m.Purged,
			}
			if m.Brief {
				v.Brief = &Brief{
					Status: m.Status, Isolated: m.StatusSubresource, Deleting: m.Deleting, Turnover: m.Turnover,
					Writer: string(m.Writer), Size: int64(m.Size),
				}
			}
			if !yield(v) {
				return
			}
		}
		for _, t := range resp.Tallies {
			if !yield(&Version{Key: t.Key, Tally: &Tally{string(t.Writer), t.Count, t.Bytes, timeOf(t.FirstTime), timeOf(t.LastTime)}}) {
				return
			}
		}
	}
}
