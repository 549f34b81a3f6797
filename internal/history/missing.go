package history

import (
	"context"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/kube/kubemeta"
)

// fillStatusRuns gives each thinned run of status updates the value of the version after it, which differs
// only in status. A run without a predecessor began before the revisions that the query asks about.
func fillStatusRuns(versions []pack.Version) {
	for i := range len(versions) - 1 {
		run, next := versions[i], versions[i+1]
		if run.Thinned == 0 || next.Thinned > 0 || run.Is(pack.Created) || !pack.StatusOnly(versions, i+1) {
			continue
		}
		if i == 0 || pack.StatusOnly(versions, i) {
			next.Revision, next.Last, next.Time, next.Writer = run.Revision, run.Revision, run.Time, ""
			versions[i] = next
		}
	}
}

// sendUnkept answers Query.unkept. It relies on the tallies, since the settings may have changed.
// Later tallies count too: a time selects the last kept write, which can be long before it.
func (a *answer) sendUnkept(ctx context.Context, packs []*pack.Pack) error {
	resp, sent := new(historypb.VersionsResponse), make(map[string]bool)
	for _, p := range packs {
		dirs := make(map[string]string) // by the key of their tally
		var keys []pack.Range
		err := p.Tallies(func(t pack.Tally) {
			dir := t.Key[:strings.LastIndexByte(t.Key, '/')+1]
			if a.hidden < t.Revision && !sent[dir] && kubemeta.MayBeHeartbeat([]byte(t.Key)) && a.touches(dir) {
				dirs[t.Key] = dir
				keys = append(keys, pack.Range{From: t.Key, End: t.Key + "\x00"})
			}
		})
		if err != nil {
			return err
		}
		err = pack.Scan(ctx, []*pack.Pack{p}, pack.Union(keys), nil, func(key string, versions []pack.Version) error {
			if slices.ContainsFunc(versions, func(v pack.Version) bool { return v.Thinned > 0 }) { // the tally is that run's
				delete(dirs, key)
			}
			return nil
		})
		if err != nil {
			return err
		}
		for _, dir := range dirs {
			sent[dir] = true
			resp.Tallies = append(resp.Tallies, &historypb.Tally{Key: []byte(dir)})
		}
	}
	return a.page.send(resp)
}

// touches reports whether the query may select a key of a directory.
func (a *answer) touches(dir string) bool {
	return a.ranges.Has(dir) || slices.ContainsFunc(a.ranges, func(r pack.Range) bool { return strings.HasPrefix(r.From, dir) })
}
