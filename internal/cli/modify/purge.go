package modify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/source"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/health/probe"
	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/query"
)

const purgeHelp = `Purge removes the past versions of objects from all servers, as after a Secret has
leaked. The current versions stay, so change or delete the objects first.

It compacts the store, and erases the values from the history, the data files and the
copies that restores have set aside. A node that is down does so when it returns.
If backups or other files that keelson has made or set aside still have the values,
purge names them, and exits with 1. A purge cannot be undone.`

const purgeExamples = `  keelson purge secret/db -n shop --dry-run
  keelson purge secret/db -n shop

  # After turning on encryption at rest and rewriting all Secrets
  keelson purge secrets -A --yes`

// purger is one run of the command.
type purger struct {
	cmd            *cobra.Command
	flags          *source.Flags
	dryRun, yes    bool
	ignoreNotFound bool
	keepCurrent    bool
}

func newPurge(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "purge TYPE[/NAME] [NAME…]",
		Short:   "Remove the past versions of objects, such as a leaked Secret",
		Long:    purgeHelp,
		Example: purgeExamples,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 || slices.Contains(args, "") { // an unset variable must not select all keys
				return config.Usagef("name an object or a type: keelson purge secret/db -n shop")
			}
			return nil
		},
	}
	p := &purger{cmd: cmd}
	cmd.Flags().BoolVar(&p.dryRun, "dry-run", false, "print the plan, and change nothing")
	cmd.Flags().BoolVarP(&p.yes, "yes", "y", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&p.ignoreNotFound, "ignore-not-found", false, "also purge objects of which the store shows no version")
	cmd.Flags().BoolVar(&p.keepCurrent, "keep-current", false, "accept a purged value that a restore has made current again")
	p.flags = source.AddServerFlags(cmd, environ)
	cmd.RunE = cli.Retrying(p.run)
	return cmd
}

func (p *purger) run(ctx context.Context, _ *cobra.Command, args []string) (err error) {
	all, session, err := p.flags.OpenServer(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, all.Close()) }()
	what, err := all.Targets(ctx, args)
	if err != nil {
		return err
	}
	plan, err := all.PlanPurge(ctx, what)
	if err != nil {
		return err
	}
	if len(plan.Unknown) > 0 && !p.ignoreNotFound {
		return query.ErrNotStored.Errorf("nothing was changed: not found: %s%s\n"+
			"If the name is right, add --ignore-not-found to erase its remains in files and copies",
			escape(strings.Join(plan.Unknown, ", ")), source.NamespaceHint(p.cmd, what))
	}
	if err := p.refuseRevived(ctx, all, plan); err != nil {
		return err
	}
	prober := &probe.Prober{Config: p.flags.Access.ClientConfig(false), Timeout: 20 * time.Second}
	prober.Config.Endpoints = session.Endpoints()
	report, err := prober.Report(ctx)
	if err != nil {
		return err
	}
	printPurgePlan(p.cmd, plan, report)
	if p.dryRun {
		cli.Printf(p.cmd, "Dry run: nothing was changed.")
		return nil
	}
	if !p.yes {
		if err := ask(ctx, p.cmd, "This cannot be undone. Continue?"); err != nil {
			return err
		}
	}
	revision, err := recordPurge(ctx, session, plan.Ranges)
	if err != nil {
		return err
	}
	cli.Printf(p.cmd, "The purge is recorded at revision %d.", revision)
	return p.await(ctx, prober.Report, revision)
}

// refuseRevived keeps a purge from clearing the alarm about a value that it would leave in place.
func (p *purger) refuseRevived(ctx context.Context, all *source.Reader, plan *query.PurgePlan) error {
	if p.keepCurrent {
		return nil
	}
	purges, _ := all.Purges(ctx) // a purge needs no read permission, and must work in an emergency
	var revived []string
	for title, o := range plan.Objects {
		if o.Exists && purges.Revived(o.Key, o.Revision) {
			revived = append(revived, title)
		}
	}
	if len(revived) == 0 {
		return nil
	}
	slices.Sort(revived)
	return fmt.Errorf("nothing was changed: the current version of %s is a purged value that has returned, and it would stay\n"+
		"Change or delete the object first. If that value is harmless, add --keep-current", strings.Join(revived, ", "))
}

func recordPurge(ctx context.Context, session *source.Session, ranges []past.Range) (revision int64, err error) {
	request := new(historypb.PurgeRequest)
	for _, r := range ranges {
		wire := &historypb.Range{Key: []byte(cmp.Or(r.From, "\x00"))}
		if r != past.Key(r.From) { // a permission for one key covers no range
			wire.RangeEnd = []byte(cmp.Or(r.End, "\x00"))
		}
		request.Ranges = append(request.Ranges, wire)
	}
	recorded, err := historypb.NewPurgeClient(session.ActiveConnection()).Purge(ctx, request)
	switch status.Code(err) {
	case codes.OK:
		return recorded.Revision, nil
	case codes.Unimplemented:
		return 0, errors.New("nothing was changed: this server cannot purge; name a keelson of this release with --from")
	case codes.FailedPrecondition:
		return 0, fmt.Errorf("nothing was changed: %s", strings.TrimPrefix(status.Convert(err).Message(), "keelson: "))
	case codes.PermissionDenied:
		return 0, fmt.Errorf("nothing was changed: a purge needs write permission on all selected keys: %w", rpctypes.Error(err))
	}
	return 0, fmt.Errorf("the purge was not confirmed; fix the cause, and run it again: %w", rpctypes.Error(err))
}

// electionPatience is how long a purge waits for running servers to have a leader again.
const electionPatience = 20 * time.Second

// await waits for the servers that are at work, and reports where the values remain.
func (p *purger) await(ctx context.Context, ask func(context.Context) (*health.Report, error), revision int64) error {
	defer waiting.For(ctx, "the servers to erase the values; they continue if you stop this command").End()
	leaderless := func(n health.Node) bool { return n.State == health.Up && !n.Serving }
	stable := time.Now()
	backoff := jobs.Backoff{First: 50 * time.Millisecond, Last: time.Second}
	for pause := backoff.First; jobs.Sleep(ctx, pause); pause = backoff.After(pause) {
		report, err := ask(ctx)
		if err == nil && report.Serving() && !slices.ContainsFunc(report.Nodes, leaderless) {
			stable = time.Now()
		} else if time.Since(stable) < electionPatience {
			continue
		}
		if err != nil || !report.Serving() {
			return errors.Join(err, errors.New("no server has confirmed the purge; keelson status shows its progress"))
		}
		remains, state := report.Unpurged(revision)
		if state == health.PurgeRunning {
			continue
		}
		for _, r := range slices.Concat(remains, report.UnsavedPurges()) {
			cli.Warnf(p.cmd, "%s", escape(r.Note()))
		}
		if len(remains) > 0 {
			return errors.New("the purge is incomplete: the values can remain in the places above")
		}
		cli.Printf(p.cmd, "Purged.")
		return nil
	}
	return ctx.Err()
}
