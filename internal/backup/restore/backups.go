package restore

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// Listing is what a directory or an S3 prefix has: snapshots, a continuous backup, both or neither.
type Listing struct {
	inventory.Inventory
	Continuous *continuous.Backup
	Store      objstore.Store // nil unless the location was listed
	Names      []string
}

// Backups are the backups of both kinds at some locations.
type Backups struct {
	lineage.Catalog
	Log   *continuous.Backup // nil if there is none
	LogAt string
	Files map[inventory.Snapshot]string // paths or URLs

	stores  []objstore.Store
	names   []string
	records lineage.Records // the stored ones
}

// Add adds a listed location. Even after an error, it keeps all that it could read.
func (b *Backups) Add(ctx context.Context, location string, found Listing) (err error) {
	if b.Log == nil && found.Continuous != nil {
		b.Log, b.LogAt = found.Continuous, location
		b.Timelines, err = b.Log.Origins(ctx)
	}
	b.AddFiles(location, found.Inventory)
	b.stores = append(b.stores, found.Store)
	b.names = append(b.names, found.Names...)
	b.Inventory = inventory.Parse(slices.Values(b.names))
	records, readErr := lineage.Read(ctx, found.Store, found.Names, b.records)
	b.Learn(records...)
	return errors.Join(err, readErr)
}

// AddFiles notes where some snapshots are.
func (b *Backups) AddFiles(location string, found inventory.Inventory) {
	if b.Files == nil {
		b.Files = map[inventory.Snapshot]string{}
	}
	for _, s := range found.Snapshots {
		b.Files[s] = strings.TrimSuffix(location, "/") + "/" + found.File(s)
	}
}

// Learn adds records from elsewhere.
func (b *Backups) Learn(records ...lineage.Record) {
	b.records = lineage.Merge(b.records, records)
	b.Catalog = lineage.NewCatalog(b.records, b.Inventory, b.Timelines)
}

// LearnFrom adds the records of other locations.
func (b *Backups) LearnFrom(other Backups) { b.Learn(other.records...) }

// IsEmpty reports whether there is no backup of either kind.
func (b *Backups) IsEmpty() bool { return b.Log == nil && len(b.Files) == 0 }

// Connect tells the job of the server's own backups. Whatever the source, the server must be able to continue
// its continuous backup, but it must not take over that of another store, which Connect then returns.
func (j *Job) Connect(own, source Backups, from Source) (shipper lineage.Record, foreign bool) {
	all := inventory.Parse(slices.Values(slices.Concat(own.names, source.names)))
	j.Known = lineage.NewCatalog(lineage.Merge(source.records, lineage.Records{from.Origin}), all, own.Timelines)
	j.Locations = own.stores
	if n := len(own.Timelines); n > 0 {
		shipper = j.Known.Of(own.Timelines[n-1].Series)
		relation := j.Known.Relation(j.Writer, shipper.Series)
		unrelated := from.Origin.Exists() && from.Origin.Lineage != shipper.Lineage
		foreign = unrelated && relation == lineage.OtherMachine
		if from.IsBlank() {
			foreign = relation != lineage.Own
		}
	}
	if _, isLog := from.Source.(*continuous.Source); isLog {
		j.Backup = source.Log
	} else if !foreign {
		j.Backup = own.Log
	}
	return shipper, foreign
}
