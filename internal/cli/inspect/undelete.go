package inspect

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/kube/restore"
	"github.com/keelson-io/keelson/internal/nested"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/object"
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
	flags := addObjectFlags(cmd)
	moment := addRevisionFlags(cmd)
	cmd.Flags().StringVar(&flags.since, "since", "", "when restoring by type, leave out objects that were deleted before this `time`; "+
		"also fetch a continuous backup only from the last full copy before it: "+timeFormats)
	include := cmd.Flags().StringSlice("include", nil, "also restore objects that are left out for these `reasons`: "+includeChoices)
	noContents := cmd.Flags().Bool("no-contents", false, "restore a namespace or a custom resource definition without the objects in it")
	apply := addApplyFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		for _, name := range *include {
			if name != "all" && !slices.Contains(slices.Collect(maps.Values(includeNames)), name) {
				return config.Usagef("--include=%s: use %s", name, includeChoices)
			}
		}
		client, err := apply.open(cmd, environ)
		if err != nil {
			return err
		}
		u := &undeleter{byKey: make(map[string]*candidate), definitions: make(map[string]object.Object), skipped: make(map[string]map[string][]string)}
		u.Include = func(reason string) bool {
			return slices.Contains(*include, includeNames[reason]) || slices.Contains(*include, "all") ||
				reason == manifest.Controlled && u.byKey[u.current.key].stranded
		}
		u.applying, u.noContents = client != nil, *noContents
		if u.since, err = flags.sinceTime(); err != nil {
			return err
		}
		err = readOnly(func(ctx context.Context, cmd *cobra.Command, args []string) (err error) {
			if u.objectReader, err = moment.open(ctx, cmd, flags, environ, true); err != nil {
				return err
			}
			defer func() { err = errors.Join(err, u.Close()) }()
			if flags.raw {
				return config.Usagef("undelete prints only Kubernetes objects; for a key, use keelson get --raw --revision=…")
			}
			revision, err := moment.resolve(ctx, cmd, u.objectReader)
			if err != nil {
				return err
			}
			what, err := u.find(ctx, args)
			if err = cmp.Or(err, checkContextNamespace(cmd, client, what)); err != nil {
				return err
			}
			u.hint = namespaceHint(cmd, what)
			if err := u.collect(ctx, args, what, revision); err != nil || client != nil {
				return err
			}
			return u.print(ctx, cmd)
		})(cmd, args)
		if err != nil || client == nil {
			return err
		}
		return u.apply(cmd, client, apply.dryRun)
	}
	return cmd
}

// undeleter finds deleted objects, makes their manifests, and lists what it leaves out.
type undeleter struct {
	*objectReader
	manifest.Maker

	candidates  []*candidate
	byKey       map[string]*candidate
	owners      map[string]*candidate    // by UID, those whose dependents were collected
	definitions map[string]object.Object // by key
	current     *entry                   // the object whose manifest is being made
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

// fullTitle returns the name of an object with its namespace, as arguments for kubectl.
func fullTitle(e *entry) string {
	if e.namespace == "" {
		return escape(e.title())
	}
	return escape(e.title() + " -n " + e.namespace)
}

// prepare decodes a candidate into u.current and returns its manifest, which has no Fields if
// the object is left out or unreadable.
func (u *undeleter) prepare(c *candidate) object.Object {
	e := u.decodeCandidate(c)
	u.current = e
	if e.err == nil {
		e.err = u.checkKey(e)
	}
	earlier := c.earlier && !u.Include(deletedEarlier)
	switch {
	case e.err != nil && earlier:
		u.skip(deletedEarlier, e)
		e.err = nil
		return object.Object{}
	case e.err != nil:
		u.unreadable = append(u.unreadable, fmt.Sprintf("%s: %s", fullTitle(e), e.err))
		u.keyAdvice = cmp.Or(u.keyAdvice, decryptAdvice(e.err))
		return object.Object{}
	case !u.labels.matches(e.object):
		if slices.ContainsFunc(u.deletedBy(c), func(uid string) bool { return u.owners[uid] != nil }) {
			u.skip(otherLabels, e)
		}
		u.warnUnselectedNamespace(e)
		return object.Object{}
	case e.resource.Name == "" && e.object.Name() == "", // the API server's own records have no name
		u.skipClaimedLater(c):
		return object.Object{}
	}
	unknown, notes := e.object.DropUnknown(), len(u.notes)
	if len(unknown) > 0 {
		u.notef("%s comes without fields that Kubernetes %s does not have: %s", escape(e.title()), object.Kubernetes(), strings.Join(unknown, ", "))
	}
	u.Definition = func(object.Object) object.Object { return u.definitions[u.definitionKey(e.resource)] }
	u.Warn = func(text string) { u.notef("%s %s", fullTitle(e), escape(text)) }
	if uninstalledRelease(e.object) {
		u.Warn("is an uninstalled Helm release, which helm upgrade refuses; for an earlier version, use --revision (keelson log lists them)")
	}
	u.warnFormer(c)
	if c.unseen != 0 {
		u.Warn(fmt.Sprintf("may be outdated: its deletion began in a gap of the history, so changes after revision %d are unknown", c.unseen))
	}
	if metadata := nested.Map(e.object.Fields, "metadata"); len(c.stripped) > 0 {
		metadata["ownerReferences"] = append(nested.List(metadata, "ownerReferences"), c.stripped...)
	}
	u.mergeFinal(c, e)
	u.warnOfVersion(c, e)
	made, left := u.Make(e.object)
	if left == "" && u.comesWithJob(e) {
		left = jobsOwnPods
	}
	if left != "" && c.named {
		u.refused = append(u.refused, fullTitle(e))
	}
	switch {
	case left != "" && earlier && (c.owner != "" || left != manifest.Ended): // routine turnover, such as the pods of a rollout
	case left != "" && earlier: // restoring it takes both reasons
		u.skip(left, e)
		u.skip(deletedEarlier, e)
	case left == manifest.Controlled && e.resource.Kind == "Job":
		u.skip(interruptedRun, e)
	case left == manifest.Controlled && createdAtStart(e):
		u.skip(untilRestart, e)
	case left != "":
		u.skip(left, e)
	case c.tooOld:
		u.skip(beforeSince, e)
	case c.completed && !u.Include(manifest.Ended):
		u.skip(manifest.Ended, e)
	case earlier:
		u.skip(deletedEarlier, e)
	case c.doomed && !u.applying && u.deleting(&c.Version):
		u.skip(stillDeleting, e)
	case c.doomed && !u.applying:
		u.skip(uncollected, e)
	case c.terminating && !u.applying:
		u.skip(notGoneYet, e)
	case c.exists && !u.applying:
		u.skip(existsAgain, e)
	default:
		// Other contents can be restored into a namespace or definition that exists.
		if !c.exists && !hasContents(e.resource) && (len(c.former) > 0 || c.replacement || len(c.missingClaims) > 0 || c.later.revision != 0) {
			u.replaces = append(u.replaces, e.resource)
		}
		return made
	}
	u.notes = u.notes[:notes] // they are about a manifest that is not used
	return object.Object{}
}

// warnOfVersion warns if the version to restore may not be the one that the user expects.
func (u *undeleter) warnOfVersion(c *candidate, e *entry) {
	if c.caveat != "" {
		u.Warn(c.caveat)
	}
	if !hasContents(e.resource) && !c.exists && !c.doomed && nested.String(e.object.Fields, "metadata", "deletionTimestamp") != "" {
		u.Warn("was already being deleted in the version that is restored; if that deletion was intended, delete it again")
		if _, compacted := u.Revisions(); c.Revision <= compacted {
			u.Warn("may have owned objects that are missing, because the start of its deletion is compacted; " + u.olderAdvice("them"))
		}
	}
	if e.resource.Kind == "PersistentVolume" && !c.exists && !u.pastVersion &&
		nested.String(e.object.Fields, "spec", "persistentVolumeReclaimPolicy") == "Delete" {
		u.Warn("has the reclaim policy Delete, so its storage may have been deleted with it")
	}
}

// decodeCandidate decodes c, and sets the error if too little of it can be restored or shown.
func (u *undeleter) decodeCandidate(c *candidate) *entry {
	decode := u.decodeEntry
	if u.applying {
		decode = u.peek
	}
	e := decode(&c.Version)
	if e.err == nil && u.masks(e.key, e.object) && e.object.StoredAs() != "v1 Secret" {
		e.object, e.err = object.Object{}, errHiddenSecret // damage may have moved the data into the kind
	}
	if e.err == nil && len(e.object.Unknown) > 0 && (e.resource.Kind == "" || slices.Contains(e.object.Unknown, "2")) {
		// Field 2 is the spec. The rest would be an empty shell of the object.
		e.err = fmt.Errorf("keelson cannot decode the kind %s of %s", escape(e.object.Kind()), escape(e.object.APIVersion()))
	}
	return e
}

// comesWithJob reports whether e is a pod of a Job among the candidates. A restored Job selects
// pods by its new UID, so it would disown this one and start another.
func (u *undeleter) comesWithJob(e *entry) bool {
	return e.resource.Kind == "Pod" && slices.ContainsFunc(nested.List(e.object.Fields, "metadata", "ownerReferences"), func(ref any) bool {
		job := u.byKey[u.prefix+"jobs/"+e.namespace+"/"+nested.String(ref, "name")]
		return job != nil && job.uid == nested.String(ref, "uid") && nested.Get[bool](ref, "controller")
	})
}

func (u *undeleter) skip(reason string, e *entry) {
	if u.skipped[reason] == nil {
		u.skipped[reason] = make(map[string][]string)
	}
	kind := cmp.Or(e.object.Kind(), e.resource.Kind, e.resource.Name, "of unknown kind")
	u.skipped[reason][kind] = append(u.skipped[reason][kind], fullTitle(e))
}

// print prints the manifests, and on stderr what they lack.
func (u *undeleter) print(ctx context.Context, cmd *cobra.Command) error {
	if err := u.warnTerminating(ctx); err != nil {
		return err
	}
	volumes, err := u.readVolumes(ctx)
	if err != nil {
		return err
	}
	u.Lives = func(owner manifest.Owner) bool { return u.ownerExists(ctx, u.current.namespace, owner) }
	u.Bound = func(namespace, name, uid string) bool {
		if u.location.Kind != cli.KindServer {
			u.notef("%s is printed without the UID of its claim, for kubectl create; kubectl replace would unbind a volume that is in use", fullTitle(u.current))
			return false
		}
		return u.stillBound(ctx, uid) || u.ownerExists(ctx, namespace, manifest.Owner{APIVersion: "v1", Kind: "PersistentVolumeClaim", Name: name, UID: uid})
	}
	u.Retained = func(volume string) bool {
		keeps, note := volumes.keepsVolume(volume, u.current, u.byKey[u.current.key].volumeAdvice)
		if note != "" {
			u.notef("%s", note)
		}
		return keeps
	}
	out := bufio.NewWriter(cmd.OutOrStdout())
	var sum printed
	for _, c := range u.candidates {
		made := u.prepare(c)
		if made.Fields == nil {
			continue
		}
		if err := u.keepRestoredOwners(ctx, made); err != nil {
			return err
		}
		if manifest.BuiltinKind(made) == "PersistentVolume" {
			volumes.restoring(u.current)
		}
		u.warnFinalizers(c, made)
		if dropLastApplied(made) {
			sum.unrecorded++
		}
		if made.IsSecret() && !u.flags.showSecrets {
			blockMasked(made)
		}
		text, err := printableYAML(made)
		if err != nil {
			return fmt.Errorf("%s: %w", escape(u.current.key), err)
		}
		if u.count(&sum, made); sum.objects > 1 {
			text = append([]byte("---\n"), text...)
		}
		if _, err := out.Write(text); err != nil {
			return err
		}
	}
	if err := errors.Join(out.Flush(), u.checkFound(sum.objects)); err != nil {
		return err
	}
	cli.Notef(cmd, "objects printed: %d", sum.objects)
	u.listSkipped(cmd)
	u.warnPrinted(cmd, sum)
	u.warn(cmd)
	if sum.objects == 0 && u.skipped[existsAgain] != nil {
		if u.skipped[notGoneYet] != nil {
			return errors.Join(errors.New("some objects are still being deleted; run the command again when they are gone"), u.incomplete())
		}
		return errors.Join(errors.New("the deleted objects exist again; for a past version use --revision or --at (keelson log lists them)"), u.incomplete())
	}
	if sum.objects == 0 && u.lost > 0 {
		return errors.Join(errAllCompacted, u.incomplete())
	}
	return u.incomplete()
}

// blockMasked makes the API server refuse a Secret that has only masked annotations, as it
// refuses masked data, which is not base64.
func blockMasked(secret object.Object) {
	annotations := slices.Collect(maps.Values(nested.Map(secret.Fields, "metadata", "annotations")))
	if len(nested.Map(secret.Fields, "data")) == 0 && slices.Contains(annotations, any(masked)) {
		secret.Fields["data"] = map[string]any{"needs-show-secrets": masked}
	}
}

// printed counts the manifests, and those that kubectl cannot restore completely.
type printed struct {
	objects, secrets, definitions, ownerless, statusless, immutable, unrecorded int

	applied []string // the objects that server-side apply manages
}

func (u *undeleter) count(sum *printed, made object.Object) {
	sum.objects++
	stored := u.current.object.Fields
	if len(nested.List(made.Fields, "metadata", "ownerReferences")) < len(nested.List(stored, "metadata", "ownerReferences")) {
		sum.ownerless++
	}
	if restore.Applied(stored) {
		sum.applied = append(sum.applied, fullTitle(u.current))
	}
	switch manifest.BuiltinKind(made) {
	case "HorizontalPodAutoscaler":
		if restore.ScaledToZero(stored) != nil {
			u.Warn("had scaled its workload to zero; if kubectl creates it, the workload stays at zero until you scale it up, so use --apply instead")
		}
	case "":
		if restore.HasStatus(stored) && made.Fields["status"] == nil {
			sum.statusless++
		}
	case "Secret":
		sum.secrets++
	case "Job", "Pod":
		sum.immutable++
	case "CustomResourceDefinition":
		if _, used := u.definitions[u.current.key]; used {
			sum.definitions++
		}
	case "ServiceAccount":
		if made.Name() == "default" {
			u.notef("every namespace gets a ServiceAccount default automatically; to restore its settings in namespace %s, use --apply", escape(u.current.namespace))
		}
	}
}

func (u *undeleter) warnPrinted(cmd *cobra.Command, sum printed) {
	if sum.secrets > 0 && !u.flags.showSecrets {
		cli.Warnf(cmd, "the values of %d Secrets are masked; to restore them, add --show-secrets", sum.secrets)
	}
	if sum.unrecorded > 0 {
		cli.Warnf(cmd, "%d objects are printed without the record of their last kubectl apply, so the next apply removes no fields from them; "+
			"see docs/undelete.md#restore-with-kubectl", sum.unrecorded)
	}
	if len(sum.applied) > 0 {
		cli.Warnf(cmd, "if kubectl creates these objects, server-side apply can no longer remove their fields; to restore their field managers, use --apply instead:\n  %s",
			strings.Join(sum.applied, "\n  "))
	}
	if sum.ownerless > 0 && (u.pastVersion || u.location.Kind != cli.KindServer) { // see ownerExists
		cli.Warnf(cmd, "%d objects are printed without references to their owners; kubectl replace removes these links from objects that exist, "+
			"and --apply restores them for objects that are gone, if the owners exist or are restored too", sum.ownerless)
	} else if sum.ownerless > 0 {
		cli.Warnf(cmd, "%d objects are printed without references to deleted owners; to restore these links, restore the objects with their owners, and use --apply instead of kubectl", sum.ownerless)
	}
	if sum.statusless > 0 {
		cli.Warnf(cmd, "%d custom resources are printed without their status; to restore it, use --apply instead of kubectl", sum.statusless)
	}
	if sum.immutable > 0 && u.pastVersion {
		cli.Warnf(cmd, "kubectl replace refuses Jobs and pods, whose specs are immutable; "+
			"to go back to this version, delete the Job or pod and use kubectl create, which runs it again")
	}
	if sum.definitions > 0 {
		cli.Warnf(cmd, "an API server needs a moment to serve a new definition; if kubectl does not find its resources, run the command again")
	}
}

// printableYAML returns a manifest in which YAML's merge key and characters that change the
// direction of text are escaped. The YAML library escapes only control characters, so each gets
// one as a stand-in.
func printableYAML(o object.Object) ([]byte, error) {
	text, err := o.YAML()
	if err != nil || !bytes.Contains(text, []byte("<<:")) && !bytes.ContainsFunc(text, func(r rune) bool { return unicode.Is(unicode.Bidi_Control, r) }) {
		return text, err
	}
	mark := rand.Text()
	var replace func(value any) any
	replace = func(value any) any {
		switch value := value.(type) {
		case string:
			if strings.HasPrefix(value, "\ufeff") { // the library escapes all of such a string, and would garble a stand-in
				return value
			}
			var b strings.Builder
			for _, r := range value {
				if value == "<<" || unicode.Is(unicode.Bidi_Control, r) {
					fmt.Fprintf(&b, "\x01%s%04x", mark, r)
				} else {
					b.WriteRune(r)
				}
			}
			return b.String()
		case []any:
			for i := range value {
				value[i] = replace(value[i])
			}
		case map[string]any:
			replaced := make(map[string]any, len(value))
			for name, v := range value {
				replaced[fmt.Sprint(replace(name))] = replace(v)
			}
			return replaced
		}
		return value
	}
	text, err = object.Object{Fields: nested.Map(replace(o.Fields))}.YAML()
	return bytes.ReplaceAll(text, []byte(`\x01`+mark), []byte(`\u`)), err
}

// checkFound fails if the arguments have selected nothing at all.
func (u *undeleter) checkFound(objects int) error {
	if objects > 0 || len(u.skipped) > 0 || u.lost > 0 || len(u.unreadable) > 0 {
		return nil
	}
	if len(u.candidates) > 0 && len(u.labels) > 0 {
		return fmt.Errorf("%d objects found, but none matches the label selector", len(u.candidates))
	}
	if u.pastVersion {
		return u.absentThen("no objects found")
	}
	newest, compacted := u.Revisions()
	return fmt.Errorf("no deleted objects found in revisions %d to %d of %s; %s%s", compacted, newest, u.location, u.olderAdvice("them"), u.hint)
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
	u.warnUnknownFields(cmd, "left out")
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
