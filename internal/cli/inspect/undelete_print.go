package inspect

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/internal/kube/restore"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past/manifest"
)

// print prints the manifests, and on stderr what they lack.
func (u *undeleter) print(ctx context.Context, cmd *cobra.Command) error {
	if err := u.warnTerminating(ctx); err != nil {
		return err
	}
	volumes, err := u.readVolumes(ctx)
	if err != nil {
		return err
	}
	u.Lives = func(owner manifest.Owner) bool { return u.ownerExists(ctx, u.current.Namespace, owner) }
	u.Bound = func(namespace, name, uid string) bool {
		if u.Location.Kind != cli.KindServer {
			u.notef("%s is printed without the UID of its claim, for kubectl create; kubectl replace would unbind a volume that is in use", u.current.FullTitle())
			return false
		}
		return u.stillBound(ctx, uid) || u.ownerExists(ctx, namespace, manifest.Owner{APIVersion: "v1", Kind: "PersistentVolumeClaim", Name: name, UID: uid})
	}
	u.Retained = func(volume string) bool {
		keeps, note := volumes.keepsVolume(volume, u.current, u.byKey[u.current.Key].volumeAdvice)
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
		if made.IsSecret() && !u.ShowSecrets {
			blockMasked(made)
		}
		text, err := printableYAML(made)
		if err != nil {
			return fmt.Errorf("%s: %w", escape(u.current.Key), err)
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
	if len(nested.Map(secret.Fields, "data")) == 0 && slices.Contains(annotations, any(objects.Masked)) {
		secret.Fields["data"] = map[string]any{"needs-show-secrets": objects.Masked}
	}
}

// printed counts the manifests, and those that kubectl cannot restore completely.
type printed struct {
	objects, secrets, definitions, ownerless, statusless, immutable, unrecorded int

	applied []string // the objects that server-side apply manages
}

func (u *undeleter) count(sum *printed, made object.Object) {
	sum.objects++
	stored := u.current.Object.Fields
	if len(nested.List(made.Fields, "metadata", "ownerReferences")) < len(nested.List(stored, "metadata", "ownerReferences")) {
		sum.ownerless++
	}
	if restore.Applied(stored) {
		sum.applied = append(sum.applied, u.current.FullTitle())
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
		if _, used := u.definitions[u.current.Key]; used {
			sum.definitions++
		}
	case "ServiceAccount":
		if made.Name() == "default" {
			u.notef("every namespace gets a ServiceAccount default automatically; to restore its settings in namespace %s, use --apply", escape(u.current.Namespace))
		}
	}
}

func (u *undeleter) warnPrinted(cmd *cobra.Command, sum printed) {
	if sum.secrets > 0 && !u.ShowSecrets {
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
	if sum.ownerless > 0 && (u.pastVersion || u.Location.Kind != cli.KindServer) { // see ownerExists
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
