package history

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"unique"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/history/pack"
)

// A history is short up to these limits.
const (
	shortVersions = 2000
	shortBytes    = 8 << 20
)

var errLong = errors.New("the history is long")

func (a *answer) isShort(ctx context.Context) (bool, error) {
	packs, err := a.history.Packs(a.After)
	if err != nil {
		return false, err
	}
	var count, bytes int64
	err = a.scan(ctx, packs, func(_ string, versions []pack.Version) error {
		for i := range versions {
			count++
			bytes += int64(versions[i].Size)
		}
		if count > shortVersions || bytes > shortBytes {
			return errLong
		}
		return nil
	})
	if errors.Is(err, errLong) {
		return false, nil
	}
	return true, err
}

// facts are in the index of a pack, but not in that of the log.
type facts struct {
	writer unique.Handle[string]
	flags  pack.Flags
	intent uint32
}

// describeLog reads the log's values of the needed keys for their facts.
func (a *answer) describeLog(needed func([]pack.Version) bool) error {
	if needed == nil {
		return nil
	}
	a.facts = make(map[int64]facts)
	var describer pack.Describer
	var refs []int64
	size := 0
	flush := func() error {
		slices.Sort(refs)
		records, err := a.history.Read(refs)
		slices.SortStableFunc(records, func(x, y eventlog.Record) int { return bytes.Compare(x.Key, y.Key) })
		for i := range records {
			v := describer.Describe(&records[i])
			a.facts[v.Ref] = facts{unique.Make(v.Writer), v.Flags, v.Intent}
		}
		refs, size = refs[:0], 0
		return err
	}
	for _, versions := range a.history.Log(a.ranges) {
		if versions[len(versions)-1].Revision <= max(a.After, a.history.Oldest) || !needed(versions) {
			continue
		}
		for _, v := range versions {
			refs = append(refs, v.Ref)
			if size += int(v.Size) + itemOverhead; size < pageBytes {
				continue
			}
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return flush()
}

// tally sends the writes whose versions are not stored, and with stored the others too. They take
// one response, so that a client which retries counts nothing twice.
func (a *answer) tally(ctx context.Context, packs []*pack.Pack, stored bool) error {
	tallies := make(pack.Tallies)
	for _, p := range packs {
		if err := p.Tallies(func(t pack.Tally) {
			if t.Revision > a.hidden && a.ranges.Has(t.Key) {
				tallies.Add(t)
			}
		}); err != nil {
			return err
		}
	}
	if stored {
		if err := a.scan(ctx, packs, func(key string, versions []pack.Version) error {
			for i := firstAfter(versions, max(a.After, a.history.Oldest)); i < len(versions); i++ {
				if versions[i].Thinned == 0 {
					tallies.Count(key, &versions[i])
				}
			}
			return nil
		}); err != nil {
			return err
		}
	}
	resp := new(historypb.VersionsResponse)
	for _, t := range tallies.Sorted() {
		resp.Tallies = append(resp.Tallies, &historypb.Tally{
			Key: []byte(t.Key), Writer: []byte(t.Writer), Count: t.Count, Bytes: t.Bytes, FirstTime: t.First, LastTime: t.Last,
		})
	}
	return a.page.send(resp)
}
