package inspect

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/source"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/query"
)

const getHelp = `Get prints objects as kubectl does, without an API server. It reads a running server
(keelson, etcd or kine), a data directory, a database or a backup, and changes nothing.

Use kubectl names: deploy/web, pods, svc,cm, crd/ships.example.com. "all" means every
object of the namespace. Get prints a single named object as YAML and a list as a table;
-o chooses another format. To read other programs' data, specify its key.`

const getExamples = `  # From the keelson, etcd or kine on this machine
  keelson get deploy/web -n shop
  keelson get pods -A -o wide

  # From a backup, and from the data directory of a stopped server
  keelson get cm,svc -n shop -o yaml --from=backup.db
  keelson get nodes --from=/var/lib/keelson

  # From another server
  keelson get pods -A --from=https://10.0.0.1:2379 \
    --cacert=ca.crt --cert=client.crt --key=client.key

  # An object at an earlier revision or time, and a plain key
  keelson get deploy/web -n shop --revision=48211
  keelson get deploy/web -n shop --at=10:15
  keelson get /config/app`

const lsHelp = `Ls lists the objects of a namespace, of every kind. With -A it lists those of the whole
cluster. It also lists keys by their prefix. Names and --from work as for keelson get.`

const lsExamples = `  keelson ls -n shop
  keelson ls -A --from=backup.db
  keelson ls pods -A -l app=web
  keelson ls /config/`

func newGet(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "get TYPE[/NAME] [NAME…]",
		Short:   "Print objects without an API server, even from a backup",
		Long:    getHelp,
		Example: getExamples,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return config.Usagef("name an object or a type: keelson get deploy/web -n shop; keelson ls lists them")
			}
			return nil
		},
	}
	return addPrintFlags(cmd, environ)
}

func newLs(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "ls [TYPE…]",
		Short:   "List all objects of a namespace, or keys",
		Long:    lsHelp,
		Example: lsExamples,
	}
	return addPrintFlags(cmd, environ)
}

// addPrintFlags adds the flags and the RunE that get and ls share. Without arguments, the
// command prints all objects.
func addPrintFlags(cmd *cobra.Command, environ []string) *cobra.Command {
	flags := source.AddObjectFlags(cmd, environ)
	var (
		format  string
		managed bool
	)
	cli.AddOutput(cmd, &format, "yaml", "name", "wide")
	flags.AddStateFlags()
	cmd.Flags().BoolVar(&managed, "show-managed-fields", false, "print managedFields in YAML and JSON")
	listing := cmd.Args == nil
	cmd.RunE = cli.ReadOnly(func(ctx context.Context, cmd *cobra.Command, args []string) (err error) {
		all, err := flags.OpenState(ctx, false)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(all.Explain(ctx, err), all.Close()) }()
		revision, err := all.SelectedRevision(ctx)
		if err != nil {
			return err
		}
		all.SkipManaged = !managed
		if len(args) == 0 {
			args = []string{query.AllKinds}
			if flags.Raw {
				args = []string{""}
			}
		}
		what, err := all.Targets(ctx, args)
		if err != nil {
			return err
		}
		if format == "" && what.Single() && !listing {
			format = "one"
		}
		return printObjects(ctx, cmd, all, what, revision, format)
	})
	return cmd
}

// printObjects prints the targets at a revision, and reports those that are missing or unreadable.
func printObjects(ctx context.Context, cmd *cobra.Command, all *source.Reader, what query.Targets, revision int64, format string) error {
	out := objectFormats[format](&outputOptions{w: cmd.OutOrStdout(), one: what.Single(), managed: !all.SkipManaged, namespaces: all.AllNamespaces})
	missing := make(map[string]string)
	for _, t := range what {
		if t.Label != "" {
			missing[t.From] = t.Label
		}
	}
	n, unreadable, example := 0, 0, ""
	selection, thinned, unkept := what.Selection(), make(query.Thinned), make(query.Unkept)
	selection.Thinned, selection.Unkept = true, unkept.Add
	err := all.Live(ctx, selection, revision, func(v *past.Version) error {
		for _, t := range what {
			if t.Matches(v.Key) {
				delete(missing, t.From)
			}
		}
		e := all.DecodeEntry(v)
		if thinned.Add(all.Store, v) || !all.Selects(e) {
			return nil
		}
		if n++; e.Err != nil && e.Resource.Name != "" {
			unreadable, example = unreadable+1, e.FullTitle()+": "+escape(e.Err.Error())
		}
		return out.add(e)
	})
	if err = errors.Join(err, out.end()); err != nil {
		return err
	}
	if text := all.UnknownFields("printed as stored, with numbers where the names are unknown"); text != "" {
		cli.Warnf(cmd, "%s", text)
	}
	if unreadable > 0 && slices.Contains([]string{"one", "yaml", "json"}, format) {
		cli.Warnf(cmd, "%s cannot be read, such as %s; the output has no manifests for them", query.Count(unreadable, "object", "objects"), example)
	}
	warnUnmatched(cmd, all)
	err = errors.Join(thinned.Err(), unkept.Check(all.Store, what))
	for _, t := range what {
		if unkept.Asked(query.Targets{t}) {
			delete(missing, t.From)
		}
	}
	newest, _ := all.Revisions()
	for _, from := range slices.Sorted(maps.Keys(missing)) {
		err = errors.Join(err, query.ErrNotStored.Errorf("not found: %s, at revision %d of %s; keelson log shows whether it was deleted",
			missing[from], cmp.Or(revision, newest), all.Location))
	}
	if n == 0 && err == nil {
		cli.Notef(cmd, "no objects found at revision %d of %s%s", cmp.Or(revision, newest), all.Location, source.NamespaceHint(cmd, what))
	}
	return err
}

func warnUnmatched(cmd *cobra.Command, o *source.Reader) {
	if len(o.Unmatched) > 0 {
		cli.Warnf(cmd, "-l left out %s whose labels cannot be read: "+
			"they are encrypted (use --encryption-provider-config), damaged or compacted", query.Count(len(o.Unmatched), "object", "objects"))
	}
}
