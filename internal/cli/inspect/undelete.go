package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/source"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/internal/kube/restore"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/past/manifest"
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

// Reasons to leave an object out, besides those of package manifest.
const (
	deletedEarlier = "deleted before their namespace or definition"
	interruptedRun = "unfinished; a CronJob creates only its next scheduled run"
	untilRestart   = "recreated only when kube-apiserver restarts, if it still serves them"
	beforeSince    = "deleted before --since"
	otherLabels    = "deleted with their owners, but do not match the label selector"
	claimedLater   = "may hold the data of a later claim"
	jobsOwnPods    = "would run in addition to the pods of their Job; to restore one, undelete it without the Job"
	resemblesList  = "kubectl would take them for lists because of their field items, and create those items instead; use --apply"
	existsAgain    = "exist again"
	notGoneYet     = "still being deleted; wait until they are gone, and run the command again"
	stillDeleting  = "still being deleted with their owners; wait until they are gone, and run the command again"
	uncollected    = "their owners were deleted, but Kubernetes has not begun to delete them; if they stay, remove their ownerReferences with kubectl edit to keep them"
)

// includeNames maps each reason to the value of --include that overrides it.
var includeNames = map[string]string{
	deletedEarlier: "earlier", manifest.Ended: "finished", manifest.Superseded: "history",
	manifest.Controlled: "controlled", interruptedRun: "controlled", untilRestart: "controlled", manifest.Momentary: "short-lived",
}

var errAllCompacted = errors.New("nothing to restore, because the deleted objects are compacted")

const includeChoices = "earlier, finished, history, controlled, short-lived or all"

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
	include := cmd.Flags().StringSlice("include", nil, "also restore objects that are left out for these `reasons`: "+includeChoices)
	noContents := cmd.Flags().Bool("no-contents", false, "restore a namespace or a custom resource definition without the objects in it")
	apply := addApplyFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		for _, name := range *include {
			if name != "all" && !slices.Contains(slices.Collect(maps.Values(includeNames)), name) {
				return config.Usagef("--include=%s: use %s", name, includeChoices)
			}
		}
		api, err := apply.open(cmd, environ)
		if err != nil {
			return err
		}
		u := &undeleter{byKey: make(map[string]*candidate), definitions: make(map[string]object.Object), skipped: make(map[string]map[string][]string)}
		u.Include = func(reason string) bool {
			return slices.Contains(*include, includeNames[reason]) || slices.Contains(*include, "all") ||
				reason == manifest.Controlled && u.byKey[u.current.Key].stranded
		}
		u.applying, u.noContents = api != nil, *noContents
		if u.since, err = flags.SinceTime(); err != nil {
			return err
		}
		err = cli.ReadOnly(func(ctx context.Context, cmd *cobra.Command, args []string) (err error) {
			if u.Reader, err = flags.OpenState(ctx, true); err != nil {
				return err
			}
			defer func() { err = errors.Join(err, u.Close()) }()
			if flags.Raw {
				return config.Usagef("undelete prints only Kubernetes objects; for a key, use keelson get --raw --revision=…")
			}
			revision, err := u.SelectedRevision(ctx)
			if err != nil {
				return err
			}
			what, err := u.Targets(ctx, args)
			if err = cmp.Or(err, checkContextNamespace(cmd, api, what)); err != nil {
				return err
			}
			u.hint = namespaceHint(cmd, what)
			u.warnUnlimited(cmd, what)
			if err := u.collect(ctx, args, what, revision); err != nil || api != nil {
				return err
			}
			return u.print(ctx, cmd)
		})(cmd, args)
		if err != nil || api == nil {
			return err
		}
		return u.apply(cmd, api, apply.dryRun)
	}
	return cmd
}

// undeleter finds deleted objects, makes their manifests, and lists what it leaves out.
type undeleter struct {
	*source.Reader
	manifest.Maker

	candidates  []*candidate
	byKey       map[string]*candidate
	owners      map[string]*candidate    // by UID, those whose dependents were collected
	definitions map[string]object.Object // by key
	current     *objects.Entry           // the object whose manifest is being made
	applying    bool                     // manifests go to the API server unmasked, and may complete existing objects
	noContents  bool
	pastVersion bool  // --revision or --at is set
	revision    int64 // the one that they select
	since       time.Time
	hint        string // see namespaceHint

	skipped    map[string]map[string][]string // names, by reason and kind
	unreadable []string
	keyAdvice  string   // the decryptAdvice for any of them
	refused    []string // named objects that are left out
	notes      []string
	replaces   []object.Resource // of the objects that this run may create, and for which a note advises a different restore
	lost       int               // number of deleted objects whose versions are compacted
	undated    int               // number of deletions that --since cannot judge
}

func (u *undeleter) notef(format string, args ...any) {
	u.notes = append(u.notes, fmt.Sprintf(format, args...))
}

// warnUnlimited warns if -n seems to select some of a definition's resources.
func (u *undeleter) warnUnlimited(cmd *cobra.Command, what objects.Targets) {
	for _, t := range what {
		if cmd.Flags().Changed("namespace") && u.contents(t) != nil && u.ParseKey(&past.Version{Key: []byte(t.From)}).Resource.Group != "" {
			cli.Warnf(cmd, "-n does not limit %s, which comes with its resources in all namespaces; "+
				"for those of one namespace, restore it with --no-contents, and then undelete their type with -n", escape(t.Label))
		}
	}
}

// checkFound fails if the arguments have selected nothing at all.
func (u *undeleter) checkFound(objects int) error {
	if objects > 0 || len(u.skipped) > 0 || u.lost > 0 || len(u.unreadable) > 0 {
		return nil
	}
	if len(u.candidates) > 0 && len(u.Labels) > 0 {
		return fmt.Errorf("%d objects found, but none matches the label selector", len(u.candidates))
	}
	if u.pastVersion {
		return u.absentThen("no objects found")
	}
	newest, compacted := u.Revisions()
	return fmt.Errorf("no deleted objects found in revisions %d to %d of %s; %s%s", compacted, newest, u.Location, u.OlderAdvice("them"), u.hint)
}

// listSkipped names the objects that are left out.
func (u *undeleter) listSkipped(cmd *cobra.Command) {
	var overrides []string
	for _, reason := range slices.Sorted(maps.Keys(u.skipped)) {
		var counts, names []string
		for _, kind := range slices.Sorted(maps.Keys(u.skipped[reason])) {
			counts = append(counts, fmt.Sprintf("%d %s", len(u.skipped[reason][kind]), escape(kind)))
			names = append(names, u.skipped[reason][kind]...)
		}
		why := reason
		if kinds := u.skipped[reason]; (reason == notGoneYet || reason == stillDeleting) && len(kinds["PersistentVolumeClaim"])+len(kinds["PersistentVolume"]) > 0 {
			why += restore.RetainAdvice
		}
		cli.Notef(cmd, "left out: %s (%s)\n  %s", strings.Join(counts, ", "), why, strings.Join(names, "\n  "))
		if name := includeNames[reason]; name != "" && !slices.Contains(overrides, name) {
			overrides = append(overrides, name)
		}
	}
	if len(overrides) > 0 {
		cli.Notef(cmd, "to restore them anyway, add --include with any of: %s", strings.Join(overrides, ","))
	}
}

func (u *undeleter) warn(cmd *cobra.Command) {
	if u.lost > 0 {
		cli.Warnf(cmd, "%d more objects were deleted, but their versions are compacted; a backup may have them", u.lost)
	}
	if u.undated > 0 {
		cli.Warnf(cmd, "--since does not apply to %d objects, because the time of their deletion is unknown", u.undated)
	}
	if text := u.UnknownFields("left out"); text != "" {
		cli.Warnf(cmd, "%s", text)
	}
	for _, note := range u.notes {
		cli.Warnf(cmd, "%s", note)
	}
}

// decryptAdvice returns a clause to append to a message if a key may fix err.
func decryptAdvice(err error) string {
	if !errors.Is(err, object.ErrEncrypted) || errors.Is(err, object.ErrDamagedCiphertext) {
		return ""
	}
	return "; keelson cannot decrypt objects that a KMS encrypted; for other encrypted ones, use --encryption-provider-config with their keys"
}

// incomplete returns an error for the objects that were requested, but have no manifest.
func (u *undeleter) incomplete() (err error) {
	if len(u.refused) > 0 {
		err = fmt.Errorf("named, but left out: %s", strings.Join(u.refused, ", "))
	}
	if len(u.unreadable) == 0 {
		return err
	}
	return errors.Join(err, fmt.Errorf("%d objects cannot be read; for damaged ones, try an earlier --revision (keelson log lists them)"+
		"%s:\n%s", len(u.unreadable), u.keyAdvice, strings.Join(u.unreadable, "\n")))
}
