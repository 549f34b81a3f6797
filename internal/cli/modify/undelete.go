package modify

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/source"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/query"
	"github.com/keelson-io/keelson/internal/kube/undelete"
)

const undeleteHelp = `Undelete brings back deleted Kubernetes objects. Without arguments, it lists recent
deletions. With --apply, it creates the named objects through the API server of your
kubeconfig, skips those that exist, and can be repeated. Without --apply, it prints
manifests for kubectl create, which cannot restore owner references or status.
Undelete never writes to the store, so admission control applies as usual.

A namespace comes with everything it had when its deletion began, and a custom resource
definition with all its resources. An owner or a GitOps sync comes with the objects that
went with it. Undelete reports the objects that it leaves out, and --include restores
them anyway.

If a named object is older than the server's history, undelete searches the server's
backups, or prints the command that does. From a backup alone, it restores the objects at
the backup's end, or deleted ones if none of these exist. --revision and --at select a
past version of any object; keelson log lists the revisions.`

const undeleteExamples = `  # List recent deletions, then preview and restore a namespace
  keelson undelete
  keelson undelete ns/shop --dry-run
  keelson undelete ns/shop --apply

  # One object, from a backup
  keelson undelete deploy/web -n shop --apply --from=backup.db

  # With kubectl: restore a namespace, and go back to a past version
  keelson undelete ns/shop --show-secrets | kubectl create -f -
  keelson undelete deploy/web -n shop --at=10m | kubectl replace -f -`

func newUndelete(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "undelete [TYPE[/NAME]…]",
		Short:   "List deleted Kubernetes objects, and restore them",
		Long:    undeleteHelp,
		Example: undeleteExamples,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 && slices.ContainsFunc([]string{"apply", "dry-run", "revision", "at", "raw", "show-secrets"}, cmd.Flags().Changed) {
				return config.Usagef("name the deleted object: keelson undelete ns/shop; keelson undelete alone lists recent deletions")
			}
			return nil
		},
	}
	flags := source.AddObjectFlags(cmd, environ)
	flags.AddStateFlags()
	flags.AddSettingsFlag()
	cmd.Flags().StringVar(&flags.Since, "since", "", "when listing, or restoring by type, leave out objects that were deleted before this `time`; "+
		"also fetch a continuous backup only from the last full copy before it: "+cli.TimeFormats)
	var request undelete.Request
	choices := english.WordSeries(undelete.Includable, "or")
	cmd.Flags().StringSliceVar(&request.Include, "include", nil, "also restore objects that are left out for these `reasons`: "+choices)
	cli.Offer(cmd, "include", undelete.Includable...)
	cmd.Flags().BoolVar(&request.NoContents, "no-contents", false, "restore a namespace or a custom resource definition without the objects in it")
	apply := addApplyFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		for _, name := range request.Include {
			if !slices.Contains(undelete.Includable, name) {
				return config.Usagef("--include=%s: use %s", name, choices)
			}
		}
		if request.Since, err = flags.SinceTime(); err != nil {
			return err
		}
		apply.apply = apply.apply || apply.dryRun
		run := func() error { return runUndelete(cmd, flags, apply, request, environ) }
		if apply.apply {
			return apply.withReport(cmd, run)
		}
		return run()
	}
	return cmd
}

func runUndelete(cmd *cobra.Command, flags *source.Flags, apply *applyFlags, request undelete.Request, environ []string) error {
	api, err := apply.open(cmd, flags, environ)
	if err != nil {
		return err
	}
	request.JSON = apply.format == "json"
	var plan *undelete.Plan
	err = cli.Retrying(func(ctx context.Context, cmd *cobra.Command, args []string) (err error) {
		if len(args) == 0 {
			return listDeletions(ctx, cmd, flags, request)
		}
		if plan, err = planUndelete(ctx, cmd, flags, request, api); err != nil || api != nil {
			return err
		}
		return printPlan(cmd, plan, request.JSON)
	})(cmd, cmd.Flags().Args())
	if err != nil || api == nil {
		return err
	}
	return apply.run(cmd, plan, api)
}

// planUndelete completes the request from the arguments, and makes its plan. api is nil without --apply.
func planUndelete(ctx context.Context, cmd *cobra.Command, flags *source.Flags, r undelete.Request, api *client.Client) (_ *undelete.Plan, err error) {
	all, err := flags.OpenState(ctx, true)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(all.Explain(ctx, err), all.Close()) }()
	if flags.Raw {
		return nil, config.Usagef("undelete prints only Kubernetes objects; for a key, use keelson get --raw --revision=…")
	}
	if r.Revision, err = all.SelectedRevision(ctx); err != nil {
		return nil, err
	}
	args := cmd.Flags().Args()
	r.Targets, err = all.Targets(ctx, args)
	if err = cmp.Or(err, checkContextNamespace(cmd, api, r.Targets.Namespaced())); err != nil {
		return nil, err
	}
	r.All = len(args) == 1 && slices.Contains(strings.Split(args[0], ","), query.AllKinds)
	r.Apply, r.Hint = api != nil, source.NamespaceHint(cmd, r.Targets)
	for _, t := range r.Targets {
		definition := t.Single() && all.ParseKey(&past.Version{Key: []byte(t.From)}).Resource.Kind == "CustomResourceDefinition"
		if definition && !r.NoContents && cmd.Flags().Changed("namespace") {
			cli.Warnf(cmd, "-n does not limit %s, which comes with its resources in all namespaces; "+
				"for those of one namespace, restore it with --no-contents, and then undelete their type with -n", escape(t.Label))
		}
	}
	byType := func(t query.Target) bool { return !t.Single() } // backups would add objects that were deleted long ago
	all.WarnOfRevived(ctx)
	plan, err := undelete.New(ctx, all.Store, r)
	if errors.Is(err, undelete.ErrNotFound) && !slices.ContainsFunc(r.Targets, byType) && all.AddBackups(ctx, r.Targets.Single() && r.Revision == 0) {
		return planUndelete(ctx, cmd, flags, r, api)
	} else if err != nil {
		return nil, err
	}
	if plan.Truncated && len(plan.Warnings) > 0 {
		plan.Warnings[len(plan.Warnings)-1] += all.Reach(ctx)
	}
	for _, sync := range plan.Suspended {
		plan.Warnings = append(plan.Warnings, fmt.Sprintf("%s %s; once the repository is fixed, resume it with:\n  kubectl%s",
			sync.Title, sync.Text, escape(clusterFlags(cmd)+shellquote.Words(sync.Resume...))))
	}
	if n := plan.Earlier(); n > 0 {
		plan.Warnings = append(plan.Warnings, fmt.Sprintf("NOT RESTORED: %s deleted just before the namespace or definition. To restore everything, run:\n  %s",
			query.Count(n, "object that was", "objects that were"), all.Command()+" --include=earlier"))
	}
	return plan, nil
}

// maxDeletions limits the list of deletions, unless --since does.
const maxDeletions = 20

// listDeletions prints the recent deletions, in all namespaces unless -n is set.
func listDeletions(ctx context.Context, cmd *cobra.Command, flags *source.Flags, r undelete.Request) (err error) {
	flags.AllNamespaces = flags.AllNamespaces || !cmd.Flags().Changed("namespace")
	all, err := flags.Open(ctx, true)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, all.Close()) }()
	what, err := all.Targets(ctx, nil)
	if err != nil {
		return err
	}
	lines, err := undelete.Recent(ctx, all.Store, what.Selection())
	if err != nil {
		return err
	}
	if lines = query.LinesSince(lines, r.Since); len(lines) == 0 {
		cli.Notef(cmd, "no deletions found in %s%s", all.Name, all.Reach(ctx))
		return nil
	}
	if r.JSON {
		return cli.PrintJSONLines(cmd.OutOrStdout(), lines)
	}
	if n := len(lines); n > maxDeletions && r.Since.IsZero() {
		cli.Notef(cmd, "showing the last %d of %d deletions; for more, use --since=24h", maxDeletions, n)
		lines = lines[n-maxDeletions:]
	}
	out := cli.NewTable(cmd.OutOrStdout())
	fmt.Fprintln(out, "TIME\tOBJECT\tCHANGE")
	for _, line := range lines {
		cells := line.Cells(0)
		fmt.Fprintf(out, "%s\t%s\t%s\n", cells[1], cells[3], cells[4])
	}
	err = out.Flush()
	cli.Notef(cmd, "to restore one, run: keelson undelete OBJECT%s --apply%s", all.SourceFlags(), all.Reach(ctx))
	return err
}

// printPlan prints the manifests, and on stderr what they lack.
func printPlan(cmd *cobra.Command, plan *undelete.Plan, asJSON bool) error {
	out, separator := bufio.NewWriter(cmd.OutOrStdout()), ""
	for _, m := range plan.Manifests {
		fmt.Fprintf(out, "%s%s", separator, m.Text)
		if !asJSON {
			separator = "---\n"
		}
	}
	if err := out.Flush(); err != nil {
		return err
	}
	cli.Notef(cmd, "objects printed: %d", len(plan.Manifests))
	explainPlan(cmd, plan)
	return errors.Join(plan.Empty, plan.Incomplete)
}

// explainPlan reports the objects that are left out, and prints the warnings.
func explainPlan(cmd *cobra.Command, plan *undelete.Plan) {
	var overrides []string
	for _, reason := range slices.Sorted(maps.Keys(plan.Skipped)) {
		counts, names := []string(nil), []string{""}
		for _, kind := range slices.Sorted(maps.Keys(plan.Skipped[reason])) {
			counts = append(counts, fmt.Sprintf("%d %s", len(plan.Skipped[reason][kind]), escape(kind)))
			if !reason.Routine() {
				names = append(names, plan.Skipped[reason][kind]...)
			}
		}
		cli.Notef(cmd, "left out: %s (%s)%s", strings.Join(counts, ", "), plan.Explain(reason), strings.Join(names, "\n  "))
		if name := reason.Override(); name != "" && !slices.Contains(overrides, name) {
			overrides = append(overrides, name)
		}
	}
	if len(overrides) > 0 {
		cli.Notef(cmd, "to restore them anyway, add --include with any of: %s", strings.Join(overrides, ","))
	}
	for _, text := range plan.Warnings {
		cli.Warnf(cmd, "%s", text)
	}
}
