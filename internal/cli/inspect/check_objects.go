package inspect

import (
	"cmp"
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/pkg/check"
	"github.com/keelson-io/keelson/pkg/config"
)

// CheckReport is the result of keelson check.
type CheckReport struct {
	*check.Report
	// Omitted has the findings that More counts. Only --objects keeps them, since each needs its own repair.
	Omitted []check.Finding `json:"omitted,omitempty"`
}

// ObjectCheck is the part of keelson check that --objects selects.
type ObjectCheck struct{ flags *objectFlags }

// AddObjectCheck adds the flags that say where to read objects.
func AddObjectCheck(cmd *cobra.Command) ObjectCheck { return ObjectCheck{addSourceFlags(cmd)} }

// HasSource reports whether --from was given.
func (c ObjectCheck) HasSource() bool { return len(c.flags.from) > 0 }

// Run checks the data that the server's flags select, or else the source that get would
// read, and passes the result to report.
func (c ObjectCheck) Run(cmd *cobra.Command, environ []string, data *cli.DataFlags, report func(cli.Location, CheckReport) error) error {
	return readOnly(func(ctx context.Context, cmd *cobra.Command, _ []string) (err error) {
		all, err := c.open(ctx, cmd, environ, data)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, all.Close()) }()
		before := len(all.notices)
		r, err := checkObjects(ctx, all)
		if err != nil {
			return err
		}
		partial := len(all.notices) > before // see restrictedReader
		if r.Keys > 0 && !cmd.Flags().Changed("etcd-prefix") {
			others, err := all.otherPrefixes(ctx, false)
			if err != nil {
				return err
			}
			if len(others) > 0 {
				r.Notes = append(r.Notes, "only "+escape(all.prefix)+" was checked; other prefixes have objects too, such as "+
					escape(cmp.Or(others[0], "/"))+"; check each with --etcd-prefix")
			}
		}
		if partial {
			r.Notes = append(r.Notes, "objects that this user may not read were not checked")
		}
		for _, name := range all.leftOut { // it may be the newest
			r.Notes = append(r.Notes, escape(name)+" was left out, so its objects were not checked")
		}
		named := len(c.flags.from) > 1 && !data.Changed() // a directory or pattern stands for its newest backup
		if named || all.joined {
			r.Notes = append(r.Notes, "only the newest state was checked, not each source; to check a backup or server, use it alone with --from")
			partial = partial || named
		}
		if err := report(all.location, r); err != nil || r.Keys > 0 && r.Unchecked == 0 && len(all.leftOut) == 0 && !partial {
			return err
		}
		return &cli.LoggedError{Err: cli.ErrUnchecked}
	})(cmd, nil)
}

// dataVariables select the data of a check without --objects.
var dataVariables = []string{"KEELSON_DATA_DIR", "KEELSON_DATASTORE", "KEELSON_CONFIG_FILE", "ETCD_DATA_DIR", "ETCD_CONFIG_FILE"}

func (c ObjectCheck) open(ctx context.Context, cmd *cobra.Command, environ []string, data *cli.DataFlags) (*objectReader, error) {
	if !data.Changed() {
		if !c.HasSource() && cli.LookupEnviron(environ, config.EnvPrefix+"FROM") == "" {
			for _, name := range dataVariables {
				if cli.LookupEnviron(environ, name) != "" {
					cli.Warnf(cmd, "%s is ignored with --objects, which checks the running server; to check other data, use --from or KEELSON_FROM", name)
				}
			}
		}
		return c.flags.open(ctx, cmd, environ, false)
	}
	if c.HasSource() {
		cli.Warnf(cmd, "--from is ignored, because --data-dir, --datastore or --config-file selects the data")
	}
	at, err := data.Location(cmd, environ)
	if err != nil {
		return nil, err
	}
	return c.flags.openSources(ctx, cmd, []source{{Location: at}}, false)
}
