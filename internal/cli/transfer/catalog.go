package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/backup/notice"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// catalog has the backups of both kinds at some locations.
type catalog struct {
	lineage.Catalog
	locations []string
	stores    []objstore.Store   // those that were listed
	log       *continuous.Backup // nil if there is none
	logAt     string
	files     map[inventory.Snapshot]string // paths or URLs
	names     []string
	records   lineage.Records // the stored ones
}

// findBackups returns, even with an error, all that it has found.
func findBackups(ctx context.Context, cmd *cobra.Command, locations ...string) (c catalog, err error) {
	c.locations = slices.Compact(slices.DeleteFunc(locations, func(l string) bool { return l == "" }))
	c.files = map[inventory.Snapshot]string{}
	var timelines []lineage.Timeline
	for _, location := range c.locations {
		found, findErr := cli.FindBackups(ctx, cmd, location)
		if c.log == nil && found.Continuous != nil {
			c.log, c.logAt = found.Continuous, location
			timelines, findErr = c.log.Origins(ctx)
		}
		err = errors.Join(err, findErr)
		for _, s := range found.Snapshots {
			c.files[s] = strings.TrimSuffix(location, "/") + "/" + found.File(s)
		}
		if found.Store == nil {
			c.records = lineage.Merge(c.records, recordsBeside(ctx, location))
			continue
		}
		records, readErr := lineage.Read(ctx, found.Store, found.Names, c.records)
		err = errors.Join(err, readErr)
		c.records = lineage.Merge(c.records, records)
		c.stores = append(c.stores, found.Store)
		c.names = append(c.names, found.Names...)
	}
	c.Catalog = lineage.NewCatalog(c.records, inventory.Parse(slices.Values(c.names)), timelines)
	return c, err
}

// recordsBeside returns the records of one scheduled snapshot. It can be restored without them,
// so errors only leave its origin unknown.
func recordsBeside(ctx context.Context, file string) lineage.Records {
	name, scheduled := inventory.ParseFile(file)
	dir, _ := path.Split(strings.TrimPrefix(file, "file://"))
	store, err := cli.OpenStore(ctx, dir)
	if !scheduled || err != nil {
		return nil
	}
	names, _ := store.List(ctx, inventory.HiddenPrefix+name.ID)
	records, _ := lineage.Read(ctx, store, names, nil)
	return records
}

// learn adds records from elsewhere.
func (c *catalog) learn(records ...lineage.Record) {
	c.records = lineage.Merge(c.records, records)
	c.Catalog = lineage.NewCatalog(c.records, c.Inventory, c.Timelines)
}

// writerOf returns the writer that a server with these settings and data would be.
func writerOf(flags *cli.DataFlags, data cli.Location) lineage.Writer {
	if data.Data == nil {
		return lineage.Writer{}
	}
	server := flags.Config.Server
	return lineage.Here(server.Backup.MachineName, server.Name, cmp.Or(cli.Absolute(data.Directory()), data.Data.String()))
}

const errNoLog advice.Code = "no-continuous-backup"

// backups is findBackups at the server's own locations.
func (s *serverSettings) backups(ctx context.Context, cmd *cobra.Command) (catalog, error) {
	b := s.Config.Server.Backup
	if dir := s.data.Directory(); b.Dir == "" && dir != "" {
		b.Dir = filepath.Join(cmp.Or(s.Config.Server.DataDir, dir), layout.Snapshots)
	}
	c, err := findBackups(ctx, cmd, b.Continuous, b.Dir)
	c.learn(lineage.Load(s.data.Directory()))
	if err == nil && b.Continuous != "" && c.log == nil { // a snapshot may be much older
		err = errNoLog.Errorf("%s has no continuous backup: check the location, and mount it if it is a volume", b.Continuous)
	}
	return c, err
}

// warnOfLaterStates names the backups whose writes the data in from lacks, unless the operator has accepted that.
func (c catalog) warnOfLaterStates(cmd *cobra.Command, from restore.Source) {
	for _, n := range from.Notices(c.Catalog) {
		switch n.Kind {
		case notice.Rollback, notice.Behind:
			cli.Warnf(cmd, "this backup lacks writes from before %s: to get those instead, restore %s",
				moment(n.State), health.RestoreArguments(n))
		case notice.Interim:
			cli.Warnf(cmd, "this backup lacks the writes that clients made to other data from %s on: its backups have the ID %s", moment(n.Time), n.Series)
		}
	}
}

func (c catalog) empty() bool { return c.log == nil && len(c.files) == 0 }

func (c catalog) errEmpty() error {
	return fmt.Errorf("found no backup in %s: check the location, and mount it if it is a volume. Or name a snapshot file, a directory or an s3:// URL. "+
		"Only scheduled snapshots are found automatically, and a new server takes its first after a minute",
		cmp.Or(strings.Join(c.locations, " or "), "the server's settings"))
}

// moment prints a time in a form that --at accepts.
func moment(t time.Time) string { return t.Local().Format(time.RFC3339) }

// ServiceBackups returns the backups in the locations of the installed service, and that service as their writer.
func ServiceBackups(ctx context.Context) (none lineage.Catalog, nobody lineage.Writer, _ error) {
	cmd := new(cobra.Command)
	s := addServerSettings(cmd)
	if err := s.load(cmd, nil); err != nil {
		return none, nobody, err
	}
	c, err := s.backups(s.WithS3(ctx), cmd)
	if err != nil && !errors.Is(err, errNoLog) {
		return none, nobody, fmt.Errorf("cannot check keelson's backup locations: %w", err)
	}
	return c.Catalog, writerOf(s.DataFlags, s.data), nil
}

// OtherStore describes a store other than the one with this ID whose backups are in the locations of the
// installed service, or returns "". A store that a reset has discarded does not count.
func OtherStore(ctx context.Context, id string) (string, error) {
	c, writer, err := ServiceBackups(ctx)
	if err != nil {
		return "", err
	}
	own := c.Own(writer)
	for _, store := range c.Stores() {
		r, _ := c.Resolve(store.Series)
		_, ships := c.TimelineOf(r)
		// After a reset, other snapshots raise no alarm, but a continuous backup takes only one store.
		harmless := own.Began == lineage.Reset && (store.Series == own.Series || !ships)
		superseded := !ships && len(c.Snapshots(r.Series)) == 0 // only an earlier timeline is left
		if r.Exists() && store.Data != id && !harmless && !superseded {
			return fmt.Sprintf("the backups of another store, %s (origin: %s)", r.Series, r.Origin()), nil
		}
	}
	return "", nil
}
