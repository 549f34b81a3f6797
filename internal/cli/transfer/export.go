package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/backup/savefile"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/copying"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/etcdfile"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
)

const exportHelp = `Export writes data in a form that etcd accepts. It reads any source that import can
read.

To a file: a snapshot with everything, including revisions and history. etcdutl snapshot
restore creates an etcd from it. Use this to move a kube-apiserver back to etcd. Every
etcd from 3.6 on accepts it; for an older one use --etcd-version.

To a running server: keys, leases, users and roles, with new revisions, since no server
lets clients choose them. First stop kube-apiserver and all other clients that keep
resource versions; afterwards they must list again. At the end, export reads the data back
and compares it.

To kine:ENDPOINT: kine's table, with the live keys at their revisions and no history. Use
this to revert from keelson kine. It needs no --from: stop keelson, export, start kine.`

const exportExamples = `  # A snapshot for etcdutl snapshot restore
  keelson export --from=http://127.0.0.1:2379 --to=snapshot.db

  # Into a running etcd without keys
  keelson export --from=unix:///run/keelson/keelson.sock \
    --to=https://10.0.0.1:2379 \
    --to-cacert=ca.crt --to-cert=client.crt --to-key=client.key

  # Back to kine
  keelson export --to=kine:postgres://kine@db.example.com/kubernetes`

func newExport(environ []string) *cobra.Command {
	var existing bool
	var version string
	cmd := &cobra.Command{
		Use:     "export --from=SOURCE --to=DESTINATION",
		Short:   "Write the data to a snapshot, into a running etcd, or back to kine",
		Long:    exportHelp,
		Example: exportExamples,
		Args:    cli.NoArgs,
	}
	cmd.Flags().SortFlags = false
	flags := addCopyFlags(cmd, "replace an existing file, or data at a kine endpoint")
	cmd.Flags().BoolVar(&existing, "existing", false, "write into a server that has keys, for example to continue an interrupted export; equal keys are skipped, others overwritten")
	cmd.Flags().StringVar(&version, "etcd-version", etcdfile.DefaultVersion, "the oldest `version` of etcd that must read the file: "+strings.Join(etcdfile.Versions, ", "))
	access := cli.AddAccessFlags(cmd, true)
	run := flags.runE(environ, access, func(ctx context.Context, from, to cli.Location) error {
		access.TempDir = to.TempDir()
		access.TwoServers = from.Kind == cli.KindServer && to.Kind == cli.KindServer
		if to.Kind == cli.KindKine {
			return exportToKine(ctx, cmd, access, from, to, flags)
		}
		if to.Kind == cli.KindData || to.Kind == cli.KindS3 {
			return config.Usagef("--to: export cannot write to %s: name a file or a server; keelson import writes keelson's data", to)
		}
		if !slices.Contains(etcdfile.Versions, version) {
			return config.Usagef("--etcd-version %s: use one of %s", version, strings.Join(etcdfile.Versions, ", "))
		}
		switch {
		case flags.dryRun:
			return exportDryRun(ctx, cmd, access, from, to, flags.force, existing)
		case to.Kind == cli.KindServer:
			return exportToServer(ctx, cmd, access, from, to, existing)
		}
		return exportToFile(ctx, cmd, access, from, to.Address, version, flags.force)
	})
	cmd.RunE = withHandBack(run, flags, access, environ)
	return cmd
}

// exportDryRun checks the destination, if there is one, and reads the source.
func exportDryRun(ctx context.Context, cmd *cobra.Command, a *cli.AccessFlags, from, to cli.Location, force, existing bool) (err error) {
	var refused error
	switch to.Kind {
	case cli.KindNone:
	case cli.KindFile:
		refused = savefile.Check(to.Address, force)
	default:
		client, err := a.Dial(ctx, to, true)
		if err != nil {
			return err
		}
		refused = errors.Join(remote.NewSink(client, remote.SinkOptions{Existing: existing}).Check(ctx), client.Close())
	}
	src, err := a.Open(ctx, cmd, from, false)
	if err != nil {
		return err
	}
	return cmp.Or(errors.Join(dryRun(ctx, cmd, from, src, nil), src.Close()), copying.WouldRefuse(refused))
}

// exportToFile writes a snapshot.
func exportToFile(ctx context.Context, cmd *cobra.Command, a *cli.AccessFlags, from cli.Location, path, version string, force bool) error {
	var count *copying.Tally
	_, err := savefile.Write(path, force, func(part *os.File) error {
		src, err := a.Open(ctx, cmd, from, false)
		if err != nil {
			return err
		}
		count, err = copying.WriteSnapshot(ctx, cmd, src, part, version, "exporting")
		return err
	})
	if err != nil {
		return copying.Interrupted(ctx, err, path)
	}
	printCopied(cmd, from, count)
	return nil
}

// exportToServer writes into a running server.
func exportToServer(ctx context.Context, cmd *cobra.Command, a *cli.AccessFlags, from, to cli.Location, existing bool) (err error) {
	client, err := a.Dial(ctx, to, true)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	var bar *cli.Progress // nil until all data was read
	sink := remote.NewSink(client, remote.SinkOptions{
		Existing: existing,
		Report: func(done, total snapshot.Progress) {
			if bar == nil {
				bar = cli.StartProgress(cmd.ErrOrStderr(), "writing", total.Records)
			}
			bar.Report(done)
		},
	})
	defer func() {
		if bar != nil {
			bar.End()
		}
	}()
	refused := sink.Check(ctx) // before reading, which may take long
	switch {
	case errors.Is(refused, remote.ErrNotEmpty):
		return fmt.Errorf("%s: %w: nothing was written; use --existing to continue an interrupted export, or to overwrite keys", to, refused)
	case refused != nil:
		return fmt.Errorf("%s: %w", to, refused)
	}
	src, err := a.Open(ctx, cmd, from, false)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, src.Close()) }()
	count, err := copying.Copy(ctx, cmd, src, sink, "reading")
	switch {
	case errors.Is(err, remote.ErrDifferent):
		return err
	case errors.Is(err, remote.ErrAccounts):
		return fmt.Errorf("%s: %w, which differ from those of %s: nothing was written; remove them there, or add --without-auth to leave out the source's", to, err, from)
	case err != nil:
		return fmt.Errorf("%s: %w; use --existing to continue from there", to, err)
	}
	cli.Printf(cmd, "%s has the live data of %s, with new revisions: %d keys, %d leases; %s",
		to, from, count.Keys, len(count.State.Leases), time.Since(count.Began).Round(10*time.Millisecond))
	return nil
}
