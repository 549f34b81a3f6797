package backup

import (
	"cmp"
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/source"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/kube/decodecheck"
)

// checkObjects checks the data that the server's flags select, or else the source that get would
// read, and passes the result to report.
func checkObjects(cmd *cobra.Command, environ []string, flags *source.Flags, data *cli.DataFlags,
	report func(cli.Location, decodecheck.Report) error,
) error {
	return cli.ReadOnly(func(ctx context.Context, cmd *cobra.Command, _ []string) (err error) {
		all, err := openObjects(ctx, cmd, environ, flags, data)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, all.Close()) }()
		before := len(all.Notices)
		r, err := decodecheck.Objects(ctx, all.Store, flags.Encryption, all.EncryptionConfig)
		if err != nil {
			return err
		}
		partial := len(all.Notices) > before // see objects.Restrict
		if r.Keys > 0 && !cmd.Flags().Changed("etcd-prefix") {
			others, err := all.OtherPrefixes(ctx, false)
			if err != nil {
				return err
			}
			if len(others) > 0 {
				r.Notes = append(r.Notes, "only "+printable.Line(all.Prefix)+" was checked; other prefixes have objects too, such as "+
					printable.Line(cmp.Or(others[0], "/"))+"; check each with --etcd-prefix")
			}
		}
		if partial {
			r.Notes = append(r.Notes, "objects that this user may not read were not checked")
		}
		for _, name := range all.LeftOut { // it may be the newest
			r.Notes = append(r.Notes, printable.Line(name)+" was left out, so its objects were not checked")
		}
		named := len(flags.From) > 1 && !data.Changed() // a directory or pattern stands for its newest backup
		if named || all.Joined {
			r.Notes = append(r.Notes, "only the newest state was checked, not each source; to check a backup or server, use it alone with --from")
			partial = partial || named
		}
		if err := report(all.Location, r); err != nil || r.Keys > 0 && r.Unchecked == 0 && len(all.LeftOut) == 0 && !partial {
			return err
		}
		return &cli.LoggedError{Err: cli.ErrUnchecked}
	})(cmd, nil)
}

// dataVariables select the data of a check without --objects.
var dataVariables = []string{"KEELSON_DATA_DIR", "KEELSON_DATASTORE", "KEELSON_CONFIG_FILE", "ETCD_DATA_DIR", "ETCD_CONFIG_FILE"}

func openObjects(ctx context.Context, cmd *cobra.Command, environ []string, flags *source.Flags, data *cli.DataFlags) (*source.Reader, error) {
	if !data.Changed() {
		if len(flags.From) == 0 && cli.LookupEnviron(environ, config.EnvPrefix+"FROM") == "" {
			for _, name := range dataVariables {
				if cli.LookupEnviron(environ, name) != "" {
					cli.Warnf(cmd, "%s is ignored with --objects, which checks the running server; to check other data, use --from or KEELSON_FROM", name)
				}
			}
		}
		return flags.Open(ctx, false)
	}
	if len(flags.From) > 0 {
		cli.Warnf(cmd, "--from is ignored, because --data-dir, --datastore or --config-file selects the data")
	}
	at, err := data.Location(cmd, environ)
	if err != nil {
		return nil, err
	}
	return flags.OpenLocation(ctx, at)
}
