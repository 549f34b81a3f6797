// Package history answers queries about the versions of keys, for a server and for stored data alike.
//
//	indexes of the packs and the log ─▶ pick, key by key ─▶ order a window ─▶ read values, page by page
//
// Memory is bounded by a window, a page, and the index entries of the busiest key. A longer
// answer takes several calls, so it holds nothing that a compaction would have to wait for.
//
// # The packages of the history
//
//	archive               keeps the versions that a compaction deletes
//	segment, pack, delta  their stored forms
//	historypb             the server's API for queries and purges
//	past                  its client, which also reads backups, etcd and kine
//
// With --history-retention, internal/history/archive keeps the versions that the log is about to delete. It syncs them to segments first,
// and later merges the segments into packs (internal/history/pack). internal/history answers queries from the indexes of the packs and the
// log. etcd's services never see the history. Each node of a cluster writes its own history, and copies missing segments from another node
// (internal/cluster/backfill).
package history

import (
	"cmp"
	"context"
	"slices"
	"sort"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/history/archive"
	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/history/pack"
)

// windowSize is about how many versions one call returns, at most. Tests change it.
var windowSize = 40_000

// answer is a query in progress.
type answer struct {
	*historypb.Query
	history *pack.History
	ranges  pack.Ranges
	hidden  int64
	pinned  []int64         // for Query_LATEST
	facts   map[int64]facts // of versions in the log, by Ref
	next    int64           // the first revision after the window; 0 if the window has all the rest
	page    page
}

// Answer answers a request with a query. Versions up to the revision hidden belong to an earlier
// tenant. After archive.ErrDropped, or a compaction of the log, a new History may succeed.
func Answer(ctx context.Context, h *pack.History, r *historypb.VersionsRequest, hidden int64, send func(*historypb.VersionsResponse) error) error {
	a := &answer{Query: proto.CloneOf(r.Query), history: h, ranges: RangesOf(r.Ranges), hidden: hidden, page: page{history: h, send: send}}
	a.Until = min(cmp.Or(a.Until, h.Current), h.Current)
	if a.Pick == historypb.Query_MOMENT {
		return a.moment(ctx)
	}
	if a.Pick == historypb.Query_LATEST {
		a.pinned, a.Revisions = a.Revisions, nil
	}
	if len(a.Revisions) > 0 {
		a.After = max(a.After, a.Revisions[0]-1)
	}
	start := max(a.After, a.From-1)
	if a.Pick == historypb.Query_STATE {
		start = a.Until
	}
	if h.Oldest > max(a.Oldest, start, 1) {
		return archive.ErrDropped
	}
	packs, err := h.Packs(start)
	if err != nil {
		return err
	}
	if a.Unkept {
		return a.sendUnkept(ctx, packs)
	}
	if a.KeysOnly || a.Pick == historypb.Query_STATE {
		return a.byKey(ctx, packs)
	}
	return a.byPick(ctx, packs)
}

// Gaps returns the messages for the gaps that end after a revision.
func Gaps(gaps []pack.Gap, oldest int64) (messages []*historypb.Gap) {
	for _, g := range gaps {
		if g.Until > oldest {
			messages = append(messages, &historypb.Gap{After: g.After, Until: g.Until, Began: g.Began, Ended: g.Ended})
		}
	}
	return messages
}

// RangesOf returns the keys of a request.
func RangesOf(wanted []*historypb.Range) pack.Ranges {
	ranges := make([]pack.Range, len(wanted))
	for i, r := range wanted {
		ranges[i] = pack.Range{From: string(r.Key), End: cmp.Or(string(r.RangeEnd), string(r.Key)+"\x00")}
		if ranges[i].End == "\x00" {
			ranges[i].End = ""
		}
	}
	return pack.Union(ranges)
}

func (a *answer) byPick(ctx context.Context, packs []*pack.Pack) error {
	pick := a.Pick
	if slices.Contains(onlyIfLong, pick) {
		short, err := a.isShort(ctx)
		if err != nil {
			return err
		}
		if short { // the client can afford to decode it, and may have the encryption keys
			pick = historypb.Query_ALL
		}
	}
	choose, needsFacts := a.rule(pick)
	if choose == nil || slices.Contains(fewFacts, pick) {
		if err := a.describeLog(needsFacts); err != nil {
			return err
		}
		needsFacts = nil
	}
	if choose != nil {
		if err := a.byRevision(ctx, packs, choose, needsFacts); err != nil {
			return err
		}
	}
	if a.Pick == historypb.Query_WRITES {
		return a.tally(ctx, packs, choose == nil)
	}
	return nil
}

// scan calls fn with the versions that a compaction at the oldest revision would have left.
func (a *answer) scan(ctx context.Context, packs []*pack.Pack, fn func(string, []pack.Version) error) error {
	oldest := a.history.Oldest
	return pack.Scan(ctx, packs, a.ranges, a.history.Log(a.ranges), func(key string, versions []pack.Version) error {
		if a.IgnoreStatus {
			fillStatusRuns(versions)
		}
		versions = versions[:firstAfter(versions, a.Until)]
		versions = versions[max(firstAfter(versions, oldest)-1, firstAfter(versions, a.hidden)):]
		if len(versions) > 0 && versions[0].Is(pack.Deleted) && versions[0].Revision < oldest {
			versions = versions[1:]
		}
		if len(versions) == 0 {
			return nil
		}
		for i := len(versions) - 1; i >= 0 && versions[i].Pack == nil; i-- {
			if f, ok := a.facts[versions[i].Ref]; ok {
				versions[i].Writer, versions[i].Flags, versions[i].Intent = f.writer.Value(), f.flags, f.intent
			}
		}
		return fn(key, versions)
	})
}

func firstAfter(versions []pack.Version, revision int64) int {
	return sort.Search(len(versions), func(i int) bool { return versions[i].Revision > revision })
}

// byKey sends the last version of each key, or only the key.
func (a *answer) byKey(ctx context.Context, packs []*pack.Pack) error {
	err := a.scan(ctx, packs, func(key string, versions []pack.Version) error {
		last := versions[len(versions)-1]
		switch {
		case last.Last <= a.After, a.Pick == historypb.Query_STATE && last.Is(pack.Deleted):
			return nil
		case a.KeysOnly:
			return a.page.add(&item{key: key})
		}
		return a.page.add(&item{key: key, version: last, detail: full})
	})
	if err != nil {
		return err
	}
	return a.page.flush()
}

// byRevision sends the first window of the chosen versions. It finds the end of that window first, so that it
// reads only the facts that the window needs.
func (a *answer) byRevision(ctx context.Context, packs []*pack.Pack, choose chooser, needsFacts func([]pack.Version) bool) error {
	window, err := a.findWindow(ctx, packs, choose)
	if err != nil {
		return err
	}
	if err := a.describeLog(needsFacts); err != nil {
		return err
	}
	learned := needsFacts != nil && len(a.facts) > 0
	if a.next != 0 || learned {
		window = window[:0]
		err := a.scanChosen(ctx, packs, choose, func(key string, versions []pack.Version, i int, d detail) {
			window = append(window, newItem(key, versions, i, d, a.Before))
		})
		if err != nil {
			return err
		}
	}
	slices.SortFunc(window, func(x, y *item) int {
		if by := cmp.Compare(x.version.Revision, y.version.Revision); by != 0 {
			return by
		}
		// Only the key gives an order that lasts when a compaction moves versions.
		return cmp.Or(cmp.Compare(x.key, y.key), cmp.Compare(x.version.Ref, y.version.Ref))
	})
	for _, it := range window {
		if err := a.page.add(it); err != nil {
			return err
		}
	}
	if err := a.page.flush(); err != nil || a.next == 0 {
		return err
	}
	return a.page.send(&historypb.VersionsResponse{Next: a.next})
}

// findWindow returns the versions that are chosen with the facts so far. If they overflow a window, it sets a.next instead.
func (a *answer) findWindow(ctx context.Context, packs []*pack.Pack, choose chooser) (window []*item, err error) {
	var revisions []int64
	limit := 2 * windowSize
	err = a.scanChosen(ctx, packs, choose, func(key string, versions []pack.Version, i int, d detail) {
		if a.next == 0 {
			window = append(window, newItem(key, versions, i, d, a.Before))
		}
		revisions = append(revisions, versions[i].Revision)
		if len(revisions) < limit {
			return
		}
		slices.Sort(revisions)
		a.next, window = max(revisions[windowSize], a.From)+1, nil
		end, _ := slices.BinarySearch(revisions, a.next)
		revisions, limit = revisions[:end], 2*end // a revision is never split
	})
	return window, err
}

// scanChosen calls fn with the chosen versions that the query selects, key by key.
func (a *answer) scanChosen(ctx context.Context, packs []*pack.Pack, choose chooser, fn func(string, []pack.Version, int, detail)) error {
	return a.scan(ctx, packs, func(key string, versions []pack.Version) error {
		if !slices.ContainsFunc(versions, a.inWindow) {
			return nil
		}
		choose(versions, func(i int, d detail) {
			if a.inWindow(versions[i]) && !a.isOthersStatus(versions, i) {
				fn(key, versions, i, d)
			}
		})
		return nil
	})
}

func (a *answer) inWindow(v pack.Version) bool {
	if v.Last <= a.After || v.Last < a.From || a.next != 0 && v.Revision >= a.next {
		return false
	}
	_, listed := slices.BinarySearch(a.Revisions, v.Revision)
	return listed || len(a.Revisions) == 0
}

// isOthersStatus reports whether Query.writers leaves a version out.
func (a *answer) isOthersStatus(versions []pack.Version, i int) bool {
	writer := versions[i].Writer
	if len(a.Writers) == 0 || writer == "" || !statusOnly(versions, i) {
		return false
	}
	return !slices.ContainsFunc(a.Writers, func(start string) bool {
		return strings.EqualFold(start, writer[:min(len(start), len(writer))])
	})
}

// moment answers Query_MOMENT. It does not assume that times rise with revisions.
func (a *answer) moment(ctx context.Context) error {
	packs, err := a.history.Packs(0)
	if err != nil {
		return err
	}
	over, under := a.Until+1, int64(0)
	err = a.scan(ctx, slices.DeleteFunc(packs, func(p *pack.Pack) bool { return p.NewestTime <= a.Time }), func(_ string, versions []pack.Version) error {
		for i := range versions {
			if v := &versions[i]; v.Time > a.Time && v.Revision >= a.history.Oldest {
				over = min(over, v.Revision)
			} else if v.Time != 0 && v.Time <= a.Time && v.Thinned == 0 { // with more packs, a run may begin earlier
				under = max(under, v.Revision)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if under >= over { // the clock was set back
		under = 0
	}
	if packs, err = a.history.Packs(under - 1); err != nil { // only these can have a closer one
		return err
	}
	a.Until = min(a.Until, over)
	var keys [2]pack.Range
	undated := int64(0)
	err = a.scan(ctx, packs, func(key string, versions []pack.Version) error {
		for i := len(versions) - 1; i >= 0 && versions[i].Revision >= under; i-- {
			switch v := &versions[i]; {
			case v.Revision == over:
				keys[1] = pack.Range{From: key, End: key + "\x00"}
			case v.Time == 0:
				undated = max(undated, v.Revision)
			case v.Time <= a.Time:
				under, keys[0] = v.Revision, pack.Range{From: key, End: key + "\x00"}
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if undated <= under { // spares a third scan of all keys
		a.ranges = pack.Union(slices.DeleteFunc(keys[:], func(r pack.Range) bool { return r.From == "" }))
	}
	return a.byRevision(ctx, packs, func(versions []pack.Version, take func(int, detail)) {
		for i := firstAfter(versions, under-1); i < len(versions); i++ {
			if v := &versions[i]; v.Revision == under || v.Revision == over {
				take(i, brief)
			} else if v.Time == 0 && a.Before {
				take(i, full)
			}
		}
	}, nil)
}
