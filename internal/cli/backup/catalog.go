package backup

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

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/backup/lineage"
	"github.com/keelson-io/keelson/internal/backup/notice"
	"github.com/keelson-io/keelson/internal/backup/restore"
	"github.com/keelson-io/keelson/internal/backup/service"
	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// catalog has the backups at the locations that a command has searched.
type catalog struct {
	restore.Backups
	locations []string
}

// findBackups returns, even with an error, all that it has found.
func findBackups(ctx context.Context, cmd cli.Caller, locations ...string) (c catalog, err error) {
	c.locations = slices.Compact(slices.DeleteFunc(locations, func(l string) bool { return l == "" }))
	for _, location := range c.locations {
		found, findErr := cli.FindBackups(ctx, cmd, location)
		err = errors.Join(err, findErr)
		if found.Store == nil {
			c.Learn(recordsBeside(ctx, location)...)
		} else {
			err = errors.Join(err, c.Add(ctx, location, found))
		}
	}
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

// writerOf returns the writer that a server with these settings and data would be.
func writerOf(h system.Host, flags *cli.DataFlags, data cli.Location) lineage.Writer {
	if data.Data == nil {
		return lineage.Writer{}
	}
	server := flags.Config.Server
	return lineage.Here(h, server.Backup.MachineName, server.Name, cmp.Or(cli.Absolute(data.Directory()), data.Data.String()))
}

const errNoLog advice.Code = "no-continuous-backup"

// backups is findBackups at the server's own locations.
func (s *serverSettings) backups(ctx context.Context, cmd cli.Caller) (catalog, error) {
	b := s.Config.Server.Backup
	if dir := s.data.Directory(); b.Dir == "" && dir != "" {
		b.Dir = filepath.Join(cmp.Or(s.Config.Server.DataDir, dir), layout.Snapshots)
	}
	c, err := findBackups(ctx, cmd, b.Continuous, b.Dir)
	c.Learn(lineage.Load(s.data.Directory()))
	if dir := s.Config.Server.Backup.Dir; err == nil && dir != "" { // findBackups takes any other failure for a file
		if err = service.CheckLocation(dir); c.Log != nil && service.IsDeadDisk(err) {
			cli.Warnf(cmd, "cannot check whether --snapshot-dir has a newer backup: %v", err)
			err = nil
		}
	}
	if err == nil && b.Continuous != "" && c.Log == nil { // a snapshot may be much older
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

func (c catalog) errEmpty() error {
	return fmt.Errorf("found no backup in %s: check the location, and mount it if it is a volume. Or name a snapshot file, a directory or an s3:// URL. "+
		"Only scheduled snapshots are found automatically, and a new server takes its first after a minute",
		cmp.Or(strings.Join(c.locations, " or "), "the server's settings"))
}

// moment prints a time in a form that --at accepts.
func moment(t time.Time) string { return t.Local().Format(time.RFC3339) }

// ServiceBackups returns the backups in the locations of the installed service, and that service as their writer.
func ServiceBackups(ctx context.Context) (none lineage.Catalog, nobody lineage.Writer, _ error) {
	s := &serverSettings{DataFlags: cli.NewDataFlags()}
	cmd := cli.Quiet(s.Flags)
	if err := s.load(cli.HostOf(ctx), cmd, nil); err != nil {
		return none, nobody, err
	}
	c, err := s.backups(s.WithS3(ctx), cmd)
	if err != nil && !errors.Is(err, errNoLog) {
		return none, nobody, fmt.Errorf("cannot check keelson's backup locations: %w", err)
	}
	return c.Catalog, writerOf(cli.HostOf(ctx), s.DataFlags, s.data), nil
}

// ServiceStore opens a location with the S3 settings of the installed service.
func ServiceStore(ctx context.Context, location string) (objstore.Store, error) {
	s := &serverSettings{DataFlags: cli.NewDataFlags()}
	if err := s.load(cli.HostOf(ctx), cli.Quiet(s.Flags), nil); err != nil {
		return nil, err
	}
	return cli.OpenStore(s.WithS3(ctx), location)
}

// OtherStore describes a store other than the one with this ID whose backups are in the locations of the
// installed service, or returns "".
func OtherStore(ctx context.Context, id string) (string, error) {
	c, writer, err := ServiceBackups(ctx)
	if err != nil {
		return "", err
	}
	if r := c.OtherStore(writer, id); r.Exists() {
		return fmt.Sprintf("the backups of another store, %s (origin: %s)", r.Series, r.Origin()), nil
	}
	return "", nil
}
