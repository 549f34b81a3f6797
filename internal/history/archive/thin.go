package archive

import (
	"cmp"
	"context"
	"maps"
	"math/big"
	"slices"

	"github.com/keelson-io/keelson/internal/history/pack"
	"github.com/keelson-io/keelson/internal/kube/kubemeta"
	"github.com/keelson-io/keelson/internal/storage/space/headroom"
)

// A key is noisy if the history has noisyVersions of it, or if a few take a large share of the history.
// A resource is noisy if the versions of its other keys together take a larger share.
const (
	noisyVersions      = 100
	fewVersions        = 8
	noisyKeyShare      = 64
	noisyGroupShare    = 8
	churnShare         = 3
	thinningHeadroom   = 8  // the share that is freed beyond the limit, so that thinning is rare
	occasionalShare    = 20 // a writer with at most this share of a key's versions is not the noisy one
	occasionalVersions = 50
)

// expendable calls fn with the versions of a key that may be given up, and returns how many it has had.
// The others are the milestones, the versions of occasional writers and rare edits among status updates, each
// with its predecessor, and the last version, whose successor in the log may be a deletion.
func expendable(versions []pack.Version, fn func(i int)) (count int) {
	writes, edits := make(map[string]int), 0
	for i := range versions {
		writes[versions[i].Writer]++
		if isEdit(versions, i) {
			edits++
		}
		count += max(int(versions[i].Thinned), 1)
	}
	noisiest := ""
	for writer, n := range writes {
		if writer != "" && (noisiest == "" || cmp.Or(n-writes[noisiest], cmp.Compare(writer, noisiest)) > 0) {
			noisiest = writer
		}
	}
	few := min(count/occasionalShare, occasionalVersions)
	rareEdits := edits <= few && (edits < fewVersions || edits <= len(versions)/2)
	matters := func(i int) bool {
		writer := versions[i].Writer
		occasional := writes[writer] <= few && (writer != noisiest || writes[writer] < fewVersions)
		return pack.Milestone(versions, i) || writer != "" && occasional || rareEdits && isEdit(versions, i)
	}
	for i := range len(versions) - 1 {
		if versions[i].Thinned == 0 && !matters(i) && !matters(i+1) {
			fn(i)
		}
	}
	return count
}

func isEdit(versions []pack.Version, i int) bool {
	return i > 0 && min(versions[i].Intent, versions[i-1].Intent) != 0 && versions[i].Intent != versions[i-1].Intent
}

// statusUpdates is expendable without the edits and their predecessors.
func statusUpdates(versions []pack.Version, fn func(i int)) int {
	return expendable(versions, func(i int) {
		if pack.StatusOnly(versions, i) && pack.StatusOnly(versions, i+1) {
			fn(i)
		}
	})
}

// routine is expendable without rollouts: the edits of an object whose status follows them.
func routine(versions []pack.Version, fn func(i int)) int {
	edits, statuses := 0, 0
	for i := range versions {
		if isEdit(versions, i) {
			edits++
		} else if pack.StatusOnly(versions, i) {
			statuses += max(int(versions[i].Thinned), 1)
		}
	}
	if edits > 0 && 2*statuses >= edits {
		return statusUpdates(versions, fn)
	}
	return expendable(versions, fn)
}

// costs has the bytes that thinning would free, by key or by resource.
type costs map[string]int64

// largest returns the fewest names that free enough, or all that free at least minimum.
func (c costs) largest(enough, minimum int64) map[string]bool {
	chosen := make(map[string]bool)
	for _, name := range slices.SortedFunc(maps.Keys(c), func(a, b string) int { return cmp.Or(cmp.Compare(c[b], c[a]), cmp.Compare(a, b)) }) {
		if enough > 0 && c[name] >= minimum {
			chosen[name] = true
			enough -= c[name]
		}
	}
	return chosen
}

// everything is expendable for a resource that fills the history with short-lived objects.
func everything(versions []pack.Version, fn func(i int)) int {
	for i := range versions {
		if versions[i].Thinned == 0 && !versions[i].Is(pack.Deleted) {
			fn(i)
		}
	}
	return len(versions)
}

// thinning says what to give up.
type thinning struct {
	victims   map[string]bool
	resources bool // the victims are resources, not noisy keys, so this is a loss
	versions  func([]pack.Version, func(i int)) int
}

// planThinning returns the mildest thinning that has victims, if any does.
func planThinning(ctx context.Context, packs []*pack.Pack, limit, excess int64) (thinning, error) {
	keys, groups, statuses, rollouts, totals := make(costs), make(costs), make(costs), make(costs), make(costs)
	err := pack.Scan(ctx, packs, pack.Everything, nil, func(key string, versions []pack.Version) error {
		resource, cost := kubemeta.ResourcePrefix(key), int64(0)
		count := routine(versions, func(i int) { cost += versions[i].Cost() })
		if count >= noisyVersions || count >= fewVersions && cost >= limit/noisyKeyShare {
			keys[key] = cost
		} else {
			groups[resource] += cost
		}
		statusUpdates(versions, func(i int) { statuses[resource] += versions[i].Cost() })
		expendable(versions, func(i int) { rollouts[resource] += versions[i].Cost() })
		everything(versions, func(i int) { totals[resource] += versions[i].Cost() })
		return nil
	})
	for _, t := range []thinning{
		{keys.largest(excess, 1), false, routine},
		{groups.largest(excess, limit/noisyGroupShare+1), true, routine},
		{statuses.largest(excess, 1), true, statusUpdates},
		{rollouts.largest(excess, limit/noisyGroupShare+1), true, expendable},
		{totals.largest(excess, limit/churnShare+1), true, everything},
	} {
		if len(t.victims) > 0 {
			return t, err
		}
	}
	return thinning{}, err
}

// thin gives up versions of the noisiest keys if the history is full, the oldest first. It reports whether it did.
func (a *Archive) thin(ctx context.Context, r *reader, c contents) (thinned bool, err error) {
	limits, size := a.limits(c), sizeOf(r.segments)
	limit := min(limits.maxBytes, a.allowance(c, headroom.Noise))
	if size <= limit {
		return false, nil
	}
	packs, err := r.open(r.segments)
	if err != nil {
		return false, err
	}
	excess := size - limit + limit/thinningHeadroom
	t, err := planThinning(ctx, packs, limit, excess)
	if err != nil || t.victims == nil || t.resources && size <= min(limits.maxBytes, a.allowance(c, headroom.History)) {
		return false, err
	}
	refs, err := t.refs(ctx, packs)
	for i := 0; i < len(packs) && excess > 0 && err == nil; i++ {
		if refs[packs[i]] == nil {
			continue
		}
		if t.resources {
			a.noteLoss(ctx, c, r.segments[i], size <= limits.maxBytes)
		}
		var left int64
		left, err = a.rewrite(ctx, r, r.segments[i:i+1], refs[packs[i]])
		excess -= r.segments[i].bytes - left
	}
	if err == nil && a.once("thinned") {
		a.opt.Logger.WithField("example", slices.Min(slices.Collect(maps.Keys(t.victims)))).
			Info("the history is full, so intermediate versions of the noisiest objects are given up")
	}
	return len(refs) > 0, err
}

// refs returns a bit set for each pack that has versions to give up.
func (t thinning) refs(ctx context.Context, packs []*pack.Pack) (map[*pack.Pack]*big.Int, error) {
	refs := make(map[*pack.Pack]*big.Int)
	return refs, pack.Scan(ctx, packs, pack.Everything, nil, func(key string, versions []pack.Version) error {
		if t.resources {
			key = kubemeta.ResourcePrefix(key)
		}
		if t.victims[key] {
			t.versions(versions, func(i int) {
				v := &versions[i]
				if refs[v.Pack] == nil {
					refs[v.Pack] = new(big.Int)
				}
				refs[v.Pack].SetBit(refs[v.Pack], int(v.Ref), 1)
			})
		}
		return nil
	})
}
