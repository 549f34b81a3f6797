package inspect

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/source"
	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/internal/kube/undelete"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/past"
)

const undeleteHelp = `Undelete prints deleted objects as manifests, in an order that kubectl create can apply.
With --apply, it creates them through the API server instead. That also restores owner
references and the status of custom resources, skips what exists, and can be repeated.
Undelete never writes to the store, so admission control applies as usual.

A namespace comes with everything it had when its deletion began, and a custom resource
definition with all its resources. From a running server, or a database that servers use,
undelete prints only objects that are gone. From a backup, it prints the objects at the
backup's end, or deleted ones if none of these exist. With several --from, or a directory
of backups, it looks in all of them. --revision and --at print a past version of any
object; keelson log lists the revisions.

The manifests lack what the API server sets itself. Undelete lists the objects that it
leaves out on stderr, and --include restores them anyway.`

const undeleteExamples = `  # A namespace that was deleted a moment ago, and from a backup
  keelson undelete ns/shop --apply --dry-run
  keelson undelete ns/shop --apply
  keelson undelete ns/shop --apply --from=backup.db

  # The same with kubectl
  keelson undelete ns/shop --show-secrets | kubectl create -f -

  # One object, and as it was before a bad change
  keelson undelete deploy/web -n shop | kubectl create -f -
  keelson undelete deploy/web -n shop --at=10m | kubectl replace -f -`

func newUndelete(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "undelete TYPE[/NAME]…",
		Short:   "Restore what was deleted, or print it as manifests for kubectl create",
		Long:    undeleteHelp,
		Example: undeleteExamples,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return config.Usagef("name the deleted object: keelson undelete ns/shop")
			}
			return nil
		},
	}
	flags := source.AddObjectFlags(cmd, environ)
	flags.AddStateFlags()
	cmd.Flags().StringVar(&flags.Since, "since", "", "when restoring by type, leave out objects that were deleted before this `time`; "+
		"also fetch a continuous backup only from the last full copy before it: "+cli.TimeFormats)
	var request undelete.Request
	cmd.Flags().StringSliceVar(&request.Include, "include", nil, "also restore objects that are left out for these `reasons`: "+undelete.IncludeChoices)
	cmd.Flags().BoolVar(&request.NoContents, "no-contents", false, "restore a namespace or a custom resource definition without the objects in it")
	apply := addApplyFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		for _, name := range request.Include {
			if !undelete.ValidInclude(name) {
				return config.Usagef("--include=%s: use %s", name, undelete.IncludeChoices)
			}
		}
		api, err := apply.open(cmd, environ)
		if err != nil {
			return err
		}
		if request.Since, err = flags.SinceTime(); err != nil {
			return err
		}
		var plan *undelete.Plan
		err = cli.ReadOnly(func(ctx context.Context, cmd *cobra.Command, _ []string) (err error) {
			if plan, err = planUndelete(ctx, cmd, flags, request, api); err != nil || api != nil {
				return err
			}
			return printPlan(cmd, plan)
		})(cmd, args)
		if err != nil || api == nil {
			return err
		}
		return applyPlan(cmd, plan, api, apply.dryRun)
	}
	return cmd
}

// planUndelete completes the request from the arguments, and makes its plan. api is nil without --apply.
func planUndelete(ctx context.Context, cmd *cobra.Command, flags *source.Flags, r undelete.Request, api *client.Client) (_ *undelete.Plan, err error) {
	all, err := flags.OpenState(ctx, true)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, all.Close()) }()
	if flags.Raw {
		return nil, config.Usagef("undelete prints only Kubernetes objects; for a key, use keelson get --raw --revision=…")
	}
	if r.Revision, err = all.SelectedRevision(ctx); err != nil {
		return nil, err
	}
	args := cmd.Flags().Args()
	r.Targets, err = all.Targets(ctx, args)
	if err = cmp.Or(err, checkContextNamespace(cmd, api, r.Targets)); err != nil {
		return nil, err
	}
	r.All = len(args) == 1 && slices.Contains(strings.Split(args[0], ","), objects.AllKinds)
	r.Apply, r.Hint = api != nil, namespaceHint(cmd, r.Targets)
	for _, t := range r.Targets {
		definition := t.Single() && all.ParseKey(&past.Version{Key: []byte(t.From)}).Resource.Kind == "CustomResourceDefinition"
		if definition && !r.NoContents && cmd.Flags().Changed("namespace") {
			cli.Warnf(cmd, "-n does not limit %s, which comes with its resources in all namespaces; "+
				"for those of one namespace, restore it with --no-contents, and then undelete their type with -n", escape(t.Label))
		}
	}
	return undelete.New(ctx, all.Store, r)
}

// printPlan prints the manifests, and on stderr what they lack.
func printPlan(cmd *cobra.Command, plan *undelete.Plan) error {
	out, separator := bufio.NewWriter(cmd.OutOrStdout()), ""
	for _, m := range plan.Manifests {
		fmt.Fprintf(out, "%s%s", separator, m.YAML)
		separator = "---\n"
	}
	if err := out.Flush(); err != nil {
		return err
	}
	cli.Notef(cmd, "objects printed: %d", len(plan.Manifests))
	explainPlan(cmd, plan)
	return errors.Join(plan.Empty, plan.Incomplete)
}

// explainPlan names the objects that are left out, and prints the warnings.
func explainPlan(cmd *cobra.Command, plan *undelete.Plan) {
	var overrides []string
	for _, reason := range slices.Sorted(maps.Keys(plan.Skipped)) {
		var counts, names []string
		for _, kind := range slices.Sorted(maps.Keys(plan.Skipped[reason])) {
			counts = append(counts, fmt.Sprintf("%d %s", len(plan.Skipped[reason][kind]), escape(kind)))
			names = append(names, plan.Skipped[reason][kind]...)
		}
		cli.Notef(cmd, "left out: %s (%s)\n  %s", strings.Join(counts, ", "), plan.Explain(reason), strings.Join(names, "\n  "))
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
