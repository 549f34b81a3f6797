package inspect

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/nested"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/past/change"
	"github.com/keelson-io/keelson/pkg/past/manifest"
)

const undeleteHelp = `Undelete prints deleted objects as manifests, in an order that kubectl create can apply.
It never writes to the store, so that admission control and quotas apply as usual.

A namespace comes with everything it had when its deletion began, and a custom resource
definition with all its resources. From a running server, or a database that servers use,
undelete prints only objects that are gone. From a backup, it prints the objects at the
backup's end, or deleted ones if none of these exist. With several --from, or a directory
of backups, it looks in all of them. --revision and --at print a past version of any
object; keelson log lists the revisions.

The manifests lack what the API server sets itself. Undelete leaves out objects that
controllers recreate, events, leases, and finished jobs and pods, and counts them on
stderr.`

const undeleteExamples = `  # A namespace that was deleted a moment ago, and from a backup
  keelson undelete ns/shop --show-secrets | kubectl create -f -
  keelson undelete ns/shop --show-secrets --from=backup.db | kubectl create -f -
  keelson undelete ns/shop --show-secrets --from=/backup | kubectl create -f -

  # One object, and as it was before a bad change
  keelson undelete deploy/web -n shop | kubectl create -f -
  keelson undelete deploy/web -n shop --at=10m | kubectl replace -f -`

func newUndelete(environ []string) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "undelete TYPE[/NAME]…",
		Short:   "Print what was deleted, as manifests for kubectl create",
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
	cmd.RunE = readOnly(func(ctx context.Context, cmd *cobra.Command, args []string) (err error) {
		all, err := flags.open(ctx, cmd, environ, true)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, all.Close()) }()
		if flags.raw {
			return config.Usagef("undelete prints only Kubernetes objects; for a key, use keelson get --raw --revision=…")
		}
		revision, err := moment.resolve(ctx, cmd, all)
		if err != nil {
			return err
		}
		u := &undeleter{objectReader: all, out: bufio.NewWriter(cmd.OutOrStdout()), skipped: make(map[string]map[string]int)}
		u.Lives = func(owner manifest.Owner) bool { return u.ownerExists(ctx, owner) }
		err = u.print(ctx, args, revision)
		if err = errors.Join(err, u.out.Flush()); err != nil {
			return err
		}
		return u.report(cmd)
	})
	return cmd
}

// undeleter prints manifests, and counts the objects that it leaves out.
type undeleter struct {
	*objectReader
	manifest.Maker
	out *bufio.Writer

	printed, secrets int
	skipped          map[string]map[string]int // by reason and kind
	unreadable       []string
	current          *entry // the object whose manifest is being made
	revision         int64  // at which a namespace or definition is being printed; else 0
	notes            []string
	lost             int // number of deleted objects whose versions are compacted
}

func (u *undeleter) print(ctx context.Context, args []string, revision int64) error {
	what, err := u.find(ctx, args)
	if err != nil {
		return err
	}
	volumes, err := u.readVolumes(ctx)
	if err != nil {
		return err
	}
	u.Retained = func(volume string) bool {
		keeps, note := volumes.keepsVolume(volume, u.current)
		if note != "" {
			u.notes = append(u.notes, note)
		}
		return keeps
	}
	// A namespace or a definition is always a single target.
	var others targets
	for _, t := range what {
		within := u.contents(t)
		if within == nil {
			others = append(others, t)
			continue
		}
		if err := u.printWithContents(ctx, t, *within, revision); err != nil {
			return err
		}
	}
	if len(others) == 0 {
		return nil
	}
	u.revision = 0
	slices.SortStableFunc(others, func(a, b target) int { return manifest.Compare(u.resourceOf(a), u.resourceOf(b)) })
	return u.printOthers(ctx, others, revision)
}

func (u *undeleter) resourceOf(t target) object.Resource {
	for _, r := range slices.Concat(object.Resources(), u.custom) {
		if strings.HasPrefix(t.From, u.prefix+r.Prefix+"/") {
			return r
		}
	}
	return object.Resource{}
}

// contents selects a namespace or a custom resource definition with everything it contains;
// nil if t is another object.
func (u *undeleter) contents(t target) *past.Selection {
	if !t.single() {
		return nil
	}
	r, _, name, _ := object.ParseKey(strings.TrimPrefix(strings.TrimSuffix(t.End, "\x00"), u.prefix))
	switch r.Name {
	case "namespaces":
		return u.namespaceContents(t, name)
	case "customresourcedefinitions":
		plural, group, _ := strings.Cut(name, ".")
		s := past.In(t.Range, past.Prefix(u.prefix+group+"/"+plural+"/"))
		return &s
	}
	return nil
}

func (u *undeleter) namespaceContents(t target, name string) *past.Selection {
	known := object.Resources()
	slices.SortStableFunc(known, manifest.Compare)
	s := past.In(t.Range)
	for _, r := range known {
		if r.Namespaced {
			s.Ranges = append(s.Ranges, past.Prefix(u.prefix+r.Prefix+"/"+name+"/"))
		}
	}
	s.Ranges = append(s.Ranges, past.Prefix(u.prefix)) // custom resources
	s.Match = func(key []byte) bool {
		_, namespace, _, ok := object.ParseKey(strings.TrimPrefix(string(key), u.prefix))
		return t.Has(key) || ok && namespace == name
	}
	return &s
}

// printWithContents prints a namespace or a definition with everything in it.
func (u *undeleter) printWithContents(ctx context.Context, t target, within past.Selection, revision int64) error {
	newest, compacted := u.Revisions()
	if revision == 0 {
		began, there, err := u.deletionBegan(ctx, t)
		switch {
		case err != nil:
			return err
		case !there:
			return u.notFound(t)
		case began == 0 && u.live:
			return u.notDeleted(t)
		case began == 0:
			revision = newest
		case began <= compacted:
			revision = compacted
			u.notes = append(u.notes, fmt.Sprintf("the deletion of %s began before revision %d, the oldest one stored; objects may be missing, and a backup may have them", t.label, compacted))
		default:
			revision = began - 1
		}
	}
	u.revision = revision
	return u.Live(ctx, within, revision, u.add)
}

// deletionBegan returns the revision at which the deletion of an object began, or 0 if
// the object exists. there is false if no version of it is stored.
func (u *undeleter) deletionBegan(ctx context.Context, t target) (began int64, there bool, err error) {
	err = u.Versions(ctx, past.In(t.Range), func(v *past.Version) error {
		there = there || !v.Deleted
		switch {
		case !v.Deleted && !u.deleting(v):
			began = 0
		case began != 0:
		case v.Unseen != 0:
			began = v.Unseen + 1 // or later; the objects in between are unknown
		default:
			began = v.Revision
		}
		return nil
	})
	return began, there, err
}

func (u *undeleter) deleting(v *past.Version) bool {
	return !change.DeletionBegan(u.decodeEntry(v).object.Fields).IsZero()
}

func (u *undeleter) notFound(t target) error {
	newest, compacted := u.Revisions()
	return fmt.Errorf("not found: %s, in revisions %d to %d of %s; a backup may have it (--from)", t.label, compacted, newest, u.location)
}

func (u *undeleter) notDeleted(t target) error {
	return fmt.Errorf("%s was not deleted; for a past version use --revision or --at (keelson log lists them)", t.label)
}

// printOthers prints objects other than namespaces and definitions.
func (u *undeleter) printOthers(ctx context.Context, what targets, revision int64) error {
	selection := what.selection()
	found := make(map[string]bool)
	add := func(v *past.Version) error {
		found[string(v.Key)] = true
		return u.add(v)
	}
	var err error
	if revision != 0 || !u.live {
		err = u.Live(ctx, selection, revision, add)
	}
	if err == nil && revision == 0 && len(found) > 0 {
		err = u.noteDeleted(ctx, slices.DeleteFunc(slices.Clone(what), target.single))
	}
	if gone := what.without(found); err == nil && revision == 0 && len(gone) > 0 {
		// During its deletion, a pod looks as if it had finished by itself.
		whole := make(map[string]bool)
		keep := func(v *past.Version) bool {
			deleting := u.deleting(v)
			whole[string(v.Key)] = whole[string(v.Key)] || !deleting
			return !deleting || !whole[string(v.Key)]
		}
		u.lost, err = past.Deleted(ctx, u, gone.selection(), keep, add)
		if _, oldest := u.Revisions(); oldest > 1 && slices.ContainsFunc(gone, func(t target) bool { return !t.single() }) {
			u.notes = append(u.notes, u.historyStart()+", so objects deleted earlier are missing; a backup may have them (--from)")
		}
	}
	for _, t := range what {
		if err != nil {
			return err
		}
		if !t.single() || found[strings.TrimSuffix(t.End, "\x00")] {
			continue
		}
		there := false
		err = u.Live(ctx, past.In(t.Range), 0, func(*past.Version) error { there = true; return nil })
		if err == nil && there && revision == 0 {
			err = u.notDeleted(t)
		} else if err == nil {
			err = u.notFound(t)
		}
	}
	return err
}

// noteDeleted tells how many objects were deleted before the end of a backup that has others of
// their types, which were printed.
func (u *undeleter) noteDeleted(ctx context.Context, types targets) error {
	if len(types) == 0 {
		return nil
	}
	gone := make(map[string]bool)
	err := u.Versions(ctx, types.selection(), func(v *past.Version) error {
		if key := string(v.Key); v.Deleted && !slices.Contains(noisyResources, u.parseKey(v).resource.Name) {
			gone[key] = true
		} else {
			delete(gone, key)
		}
		return nil
	})
	if len(gone) > 0 {
		u.notes = append(u.notes, fmt.Sprintf("%d more objects of these types were deleted before the end of %s; to print them, name each (keelson log lists them)", len(gone), u.location))
	}
	return err
}

// add prints the manifest of an object.
func (u *undeleter) add(v *past.Version) error {
	e := u.decodeEntry(v)
	if e.object.Fields == nil {
		u.unreadable = append(u.unreadable, fmt.Sprintf("%s: %s", escape(e.title()), e.err))
		return nil
	}
	if !u.labels.matches(e.object) {
		return nil
	}
	if unknown := e.object.DropUnknown(); len(unknown) > 0 {
		u.notes = append(u.notes, fmt.Sprintf("%s is printed without fields that Kubernetes %s does not have: %s", escape(e.title()), object.Kubernetes(), strings.Join(unknown, ", ")))
	}
	u.current = e
	made, left := u.Make(e.object)
	if left != "" {
		if u.skipped[left] == nil {
			u.skipped[left] = make(map[string]int)
		}
		u.skipped[left][e.object.Kind()]++
		return nil
	}
	switch made.Kind() {
	case "Secret":
		u.secrets++
	case "CustomResourceDefinition":
		if u.revision != 0 { // its resources follow; once it exists again, it no longer counts as deleted
			u.notes = append(u.notes, fmt.Sprintf("an API server needs a moment to serve a new definition; if kubectl does not find its resources, run the command again with --revision=%d", u.revision))
		}
	case "ServiceAccount":
		if made.Name() == "default" {
			u.notes = append(u.notes, fmt.Sprintf("every namespace gets a ServiceAccount default automatically; to restore its settings in namespace %s, use kubectl apply", escape(e.namespace)))
		}
	}
	text, err := made.YAML()
	if err != nil {
		return fmt.Errorf("%s: %w", escape(e.key), err)
	}
	if u.printed++; u.printed > 1 {
		text = append([]byte("---\n"), text...)
	}
	_, err = u.out.Write(text)
	return err
}

// ownerExists reports whether an owner still exists, and is the same object. Only a server is
// asked: a backup does not know it, and a database would be read as a whole each time.
func (u *undeleter) ownerExists(ctx context.Context, owner manifest.Owner) bool {
	if u.location.Kind != cli.KindServer {
		return false
	}
	group, _, grouped := strings.Cut(owner.APIVersion, "/")
	name := owner.Kind
	if grouped {
		name += "." + group
	}
	r, err := u.resource(ctx, name)
	if err != nil {
		return false
	}
	key := u.prefix + r.Prefix + "/" + owner.Name
	if r.Namespaced {
		key = u.prefix + r.Prefix + "/" + u.current.namespace + "/" + owner.Name
	}
	there := false
	err = u.Live(ctx, past.In(past.Key(key)), 0, func(v *past.Version) error {
		there = nested.Map(u.decodeEntry(v).object.Fields, "metadata")["uid"] == owner.UID
		return nil
	})
	return err == nil && there
}

// report prints on stderr what the manifests lack, and what to do about it.
func (u *undeleter) report(cmd *cobra.Command) error {
	if u.printed == 0 && len(u.skipped) == 0 && u.lost == 0 && len(u.unreadable) == 0 {
		newest, compacted := u.Revisions()
		return fmt.Errorf("no deleted objects found in revisions %d to %d of %s; a backup may have them (--from)", compacted, newest, u.location)
	}
	cli.Notef(cmd, "objects printed: %d", u.printed)
	for _, reason := range slices.Sorted(maps.Keys(u.skipped)) {
		var kinds []string
		for _, kind := range slices.Sorted(maps.Keys(u.skipped[reason])) {
			kinds = append(kinds, fmt.Sprintf("%d %s", u.skipped[reason][kind], escape(kind)))
		}
		cli.Notef(cmd, "left out: %s (%s)", strings.Join(kinds, ", "), reason)
	}
	if u.secrets > 0 && !u.flags.showSecrets {
		cli.Warnf(cmd, "the values of %d Secrets are masked; to restore them, add --show-secrets", u.secrets)
	}
	if u.lost > 0 {
		cli.Warnf(cmd, "%d more objects were deleted, but their versions are compacted; a backup may have them", u.lost)
	}
	u.warnUnknownFields(cmd, "left out")
	for _, note := range u.notes {
		cli.Warnf(cmd, "%s", note)
	}
	if len(u.unreadable) > 0 {
		return fmt.Errorf("%d objects cannot be read; for encrypted ones, use --encryption-provider-config:\n%s", len(u.unreadable), strings.Join(u.unreadable, "\n"))
	}
	return nil
}
