package fleet

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// Retirement is the plan to delete the backups with one ID.
type Retirement struct {
	ID, Origin string
	Locations  []string
	Snapshots  int
	Continuous bool      // a continuous backup goes as well
	Newest     time.Time // of the backups; zero if there are none
	InUse      bool      // a site that is not overdue has no other backups

	Remaining lineage.Records // the earlier machines of a site, whose backups stay

	data, claims, records []string // names below the root
}

// PlanRetirement finds the backups of some sites or earlier IDs below root. It changes nothing.
func PlanRetirement(ctx context.Context, root objstore.Store, ids []string, now time.Time) (plans []Retirement, _ error) {
	locations, err := readLocations(ctx, root)
	if err != nil {
		return nil, err
	}
	sites := sitesOf(locations, 0, now)
	for _, id := range ids {
		plan := Retirement{ID: id}
		for _, l := range locations {
			if err := plan.add(l, sites, ids); err != nil {
				return nil, err
			}
		}
		same := slices.DeleteFunc(slices.Clone(sites), func(s Site) bool { return s.Series != id })
		switch {
		case len(plan.Locations) == 0:
			return nil, fmt.Errorf("%s has no backup with the ID %q", root, id)
		case len(same) > 1:
			return nil, fmt.Errorf("several sites have the ID %s, so name only one of their locations: %s", id, strings.Join(plan.Locations, ", "))
		}
		plans = append(plans, plan)
	}
	return plans, nil
}

// add plans for one location. named has all IDs that are retired together.
func (r *Retirement) add(l location, sites []Site, named []string) error {
	record := l.Of(r.ID)
	if len(l.filesOf(r.ID)) == 0 && !record.Exists() {
		return nil
	}
	if l.err != nil {
		return l.err
	}
	r.Origin, r.Locations = record.Origin(), append(r.Locations, l.dir.String())
	for _, s := range sites {
		restored, _ := l.Resolve(s.Series)
		r.InUse = r.InUse || s.State == OK && (s.Series == r.ID || restored.Series == r.ID)
	}
	// While its site stays, the records of an earlier ID link that site to the IDs before it.
	all := []string{r.ID}
	withSite := slices.ContainsFunc(l.Stores(), func(site lineage.Record) bool {
		return slices.Contains(named, site.Series) && slices.Contains(l.Ancestry(site.Series), r.ID)
	})
	if withSite {
		all = l.Retired(record)
		r.addRemaining(l, slices.Concat(all, named))
	}
	for _, series := range all {
		r.Snapshots += len(l.Snapshots(series))
		if at := l.Newest(series); at.After(r.Newest) {
			r.Newest = at
		}
		for _, name := range l.filesOf(series) {
			if !lineage.IsRecord(name) {
				r.data = append(r.data, l.dir.prefix+name)
			} else if withSite {
				r.records = append(r.records, l.dir.prefix+name)
			}
		}
	}
	if withSite && slices.Contains(all, l.claim.Series) {
		return r.addContinuous(l, named)
	}
	return nil
}

// addContinuous needs the consent for each machine, since a drill or a clone can take over an offline site's backup.
func (r *Retirement) addContinuous(l location, named []string) error {
	var others []string
	for _, o := range l.Records {
		agreed := slices.ContainsFunc(named, func(id string) bool { return l.Relation(o.Writer, id) == lineage.Own })
		if o.Lineage == l.Of(r.ID).Lineage && o.Series != r.ID && !agreed {
			others = append(others, fmt.Sprintf("%s (origin: %s)", o.Series, o.Origin()))
		}
	}
	if len(others) > 0 {
		return fmt.Errorf("the continuous backup in %s may also have the data of %s: to delete it, name those IDs as well",
			l.dir, strings.Join(slices.Compact(others), " and "))
	}
	r.Continuous = true
	for name := range l.modified {
		if continuous.IsClaim(name) {
			r.claims = append(r.claims, l.dir.prefix+name)
		} else if continuous.IsObject(name) {
			r.data = append(r.data, l.dir.prefix+name)
		}
	}
	return nil
}

func (r *Retirement) addRemaining(l location, retired []string) {
	for _, series := range l.Ancestry(r.ID) {
		if l.Of(series).Exists() && !slices.Contains(retired, series) && !r.Remaining.Of(series).Exists() {
			r.Remaining = append(r.Remaining, l.Of(series))
		}
	}
}

var seriesFile = regexp.MustCompile(`^\.?keelson-([0-9a-f]{16})[-.]`)

// filesOf returns the names of a series' snapshots, markers and records.
func (l location) filesOf(series string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(l.modified)), func(name string) bool {
		m := seriesFile.FindStringSubmatch(name)
		return m == nil || m[1] != series
	})
}

// Run deletes the files. Claims and records go last, so that the plan can be made again after a failure.
func (r *Retirement) Run(ctx context.Context, root objstore.Store) error {
	for _, names := range [][]string{r.data, r.claims, r.records} {
		deleting, ctx := errgroup.WithContext(ctx)
		deleting.SetLimit(8)
		for _, name := range names {
			deleting.Go(func() error { return root.Delete(ctx, name) })
		}
		if err := deleting.Wait(); err != nil {
			return err
		}
	}
	return nil
}
