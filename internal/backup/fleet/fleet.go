// Package fleet tells from a bucket alone whether the sites that use it are backed up, and retires them. It lists
// the bucket once, and fetches only the records of package lineage and the claim of each continuous backup.
package fleet

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// State is the verdict on a site.
type State string

// The states.
const (
	OK         State = "ok"
	Overdue    State = "overdue"
	Drill      State = "drill" // a restored copy that has stopped, beside its original
	Unreadable State = "unreadable"
)

// Site is one store. Its JSON form is a command's output, so fields may be added, but not changed.
type Site struct {
	State      State     `json:"state"`
	Error      string    `json:"error,omitempty"` // why it is Unreadable
	Locations  []string  `json:"locations"`
	Origin     string    `json:"origin"`
	Host       string    `json:"host,omitempty"`
	Lineage    string    `json:"lineage,omitempty"`
	Series     string    `json:"backup_id"`
	Continuous bool      `json:"continuous"`
	Newest     time.Time `json:"newest,omitzero"`
	Oldest     time.Time `json:"oldest,omitzero"`
	Due        time.Time `json:"overdue_after,omitzero"`

	record lineage.Record
	copied bool // it was restored from a store that has continued
}

// patience is how late a backup may be. Even an idle Kubernetes cluster uploads a change each minute.
const patience = time.Hour

// Survey returns the sites below root, sorted by location. A maxAge overrides their own schedules.
// With an error, some sites may be missing.
func Survey(ctx context.Context, root objstore.Store, maxAge time.Duration, now time.Time) ([]Site, error) {
	locations, err := readLocations(ctx, root)
	return sitesOf(locations, maxAge, now), err
}

func sitesOf(locations []location, maxAge time.Duration, now time.Time) (sites []Site) {
	for _, l := range locations {
		sites = append(sites, l.sites()...)
	}
	sites = join(sites)
	for i := range sites {
		sites[i].judge(maxAge, now)
	}
	return sites
}

// location is one directory or prefix.
type location struct {
	lineage.Catalog
	dir      subdirectory
	modified map[string]time.Time // by name
	err      error                // if set, the rest is empty

	claim          continuous.Claim
	oldest, newest time.Time // of the continuous backup
}

func readLocations(ctx context.Context, root objstore.Store) ([]location, error) {
	byDir := make(map[string]map[string]time.Time)
	err := root.Walk(ctx, func(o objstore.Object) {
		dir, name := path.Split(o.Name)
		if byDir[dir] == nil {
			byDir[dir] = make(map[string]time.Time)
		}
		byDir[dir][name] = o.Modified
	})
	dirs := slices.Sorted(maps.Keys(byDir))
	found := make([]location, len(dirs))
	var reading errgroup.Group
	reading.SetLimit(8)
	for i, dir := range dirs {
		reading.Go(func() error {
			found[i] = readLocation(ctx, subdirectory{root, dir}, byDir[dir])
			return ctx.Err()
		})
	}
	return found, cmp.Or(reading.Wait(), err)
}

// subdirectory reads through the client of the root, so that all sites share its credentials and connections.
type subdirectory struct {
	objstore.Bucket
	prefix string
}

func (d subdirectory) String() string {
	return strings.TrimSuffix(strings.TrimSuffix(d.Bucket.String(), "/")+"/"+d.prefix, "/")
}

func (d subdirectory) Get(ctx context.Context, name string) ([]byte, error) {
	return d.Bucket.Get(ctx, d.prefix+name)
}

func readLocation(ctx context.Context, dir subdirectory, modified map[string]time.Time) location {
	l := location{dir: dir, modified: modified}
	records, readErr := lineage.Read(ctx, dir, slices.Collect(maps.Keys(modified)), nil)
	l.claim, l.oldest, l.newest, l.err = continuous.Glance(ctx, dir, modified)
	if l.err = cmp.Or(readErr, l.err); l.err != nil {
		return l
	}
	var timelines []lineage.Timeline
	if l.claim.Series != "" || !l.newest.IsZero() {
		l.claim.Series = cmp.Or(l.claim.Series, dir.String()) // the first release did not name the data there
		timelines = []lineage.Timeline{{Series: l.claim.Series, Newest: l.newest}}
	}
	l.Catalog = lineage.NewCatalog(records, inventory.Parse(maps.Keys(modified)), timelines)
	return l
}

func (l location) sites() (sites []Site) {
	if l.err != nil {
		return []Site{{Locations: []string{l.dir.String()}, Error: l.err.Error()}}
	}
	for _, r := range l.Stores() {
		site := Site{Locations: []string{l.dir.String()}, Origin: r.Origin(), Host: r.Writer.Host, Lineage: r.Lineage, Series: r.Series, record: r}
		site.copied = l.RanBesideOriginal(r)
		for _, series := range l.Ancestry(r.Series) {
			inherited := series != r.Series // only until the restore, since the original may still run
			for _, s := range l.Snapshots(series) {
				if !inherited || !s.Time.After(r.Since) {
					site.cover(s.Time)
				}
			}
			if series == l.claim.Series && (!inherited || !l.newest.After(r.Since)) {
				site.Continuous = true
				site.cover(l.oldest, l.newest)
			}
		}
		if site.Continuous && site.Host == "" {
			site.Origin = cmp.Or(l.claim.Server, site.Origin)
		}
		sites = append(sites, site)
	}
	return sites
}

// cover extends the time that the site's backups reach.
func (s *Site) cover(times ...time.Time) {
	for _, at := range times {
		if at.After(s.Newest) {
			s.Newest = at.UTC()
		}
		if !at.IsZero() && (s.Oldest.IsZero() || at.Before(s.Oldest)) {
			s.Oldest = at.UTC()
		}
	}
}

// precedes reports whether s is what a site has left in an earlier backup location, before a restore.
func (s *Site) precedes(o Site) bool {
	return s.Lineage == o.Lineage && s.Series != o.Series && s.record.Writer.Is(o.record.Writer) && s.record.Seq < o.record.Seq && !s.Newest.After(o.record.Since)
}

// join merges the locations of each store. Without a record, clones cannot be told apart, so they stay separate.
func join(parts []Site) (sites []Site) {
	for _, part := range parts {
		if slices.ContainsFunc(parts, part.precedes) {
			continue
		}
		i := slices.IndexFunc(sites, func(s Site) bool {
			return s.Series == part.Series && s.Series != "" && (s.record.Writer.Is(part.record.Writer) || s.Continuous != part.Continuous)
		})
		if i < 0 {
			sites = append(sites, part)
			continue
		}
		sites[i].Locations = append(sites[i].Locations, part.Locations...)
		sites[i].Continuous = sites[i].Continuous || part.Continuous
		sites[i].cover(part.Oldest, part.Newest)
	}
	return sites
}

func (s *Site) judge(maxAge time.Duration, now time.Time) {
	if s.Error != "" {
		s.State = Unreadable
		return
	}
	allowed := patience
	if !s.Continuous {
		every := cmp.Or(s.record.Every, 24*time.Hour) // the package's schedule
		allowed = every + min(max(every, time.Minute), patience)
	}
	s.Due = cmp.Or(s.Newest, s.record.Since).Add(cmp.Or(maxAge, allowed)).UTC()
	s.State = OK
	if now.After(s.Due) || s.Newest.IsZero() || s.Newest.Sub(now) > patience { // a wrong clock must not hide a dead site
		s.State = Overdue
	}
	if s.State == Overdue && s.copied {
		s.State = Drill
	}
}
