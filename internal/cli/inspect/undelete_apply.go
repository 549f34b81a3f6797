package inspect

import (
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/objects"
	"github.com/keelson-io/keelson/internal/kube/restore"
	"github.com/keelson-io/keelson/pkg/config"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past/manifest"
)

type applyFlags struct {
	apply, dryRun bool
	options       client.Options
}

func addApplyFlags(cmd *cobra.Command) *applyFlags {
	a, f := &applyFlags{}, cmd.Flags()
	f.BoolVar(&a.apply, "apply", false, "create the objects through the Kubernetes API server instead of printing them")
	f.BoolVar(&a.dryRun, "dry-run", false, "with --apply, report what would happen and change nothing")
	f.StringVar(&a.options.Kubeconfig, "kubeconfig", "", "with --apply, the kubeconfig `file` (default $KUBECONFIG, or ~/.kube/config)")
	f.StringVar(&a.options.Context, "context", "", "with --apply, the `name` of the kubeconfig's context (default its current context)")
	return a
}

// open returns a client of the API server, or nil without --apply.
func (a *applyFlags) open(cmd *cobra.Command, environ []string) (*client.Client, error) {
	for _, name := range []string{"dry-run", "kubeconfig", "context"} {
		switch flag := cmd.Flags().Lookup(name); {
		case !flag.Changed:
		case !a.apply:
			return nil, config.Usagef("--%s needs --apply", name)
		case flag.Value.String() == "": // an unset shell variable must not select the default cluster
			return nil, config.Usagef("--%s is empty", name)
		}
	}
	if !a.apply {
		return nil, nil
	}
	a.options.Environ, a.options.Stderr = environ, cmd.ErrOrStderr()
	if in, ok := cmd.InOrStdin().(*os.File); ok && cli.IsTerminal(in) {
		a.options.Terminal = in
	}
	api, err := client.Open(a.options)
	if err != nil {
		return nil, config.Usagef("%s", err)
	}
	return api, nil
}

// checkContextNamespace refuses to guess a namespace. kubectl would use that of the context, but
// the same command without --apply reads no kubeconfig, and shows the objects of default.
func checkContextNamespace(cmd *cobra.Command, api *client.Client, what objects.Targets) error {
	if api == nil || api.Namespace == "default" || !what.Namespaced() || cmd.Flags().Changed("namespace") {
		return nil
	}
	return config.Usagef("the context %s sets the namespace %s, but keelson does not use that setting; add -n %[2]s or -n default",
		api.Context, api.Namespace)
}

// apply creates the candidates through the API server, and reports each on stdout.
func (u *undeleter) apply(cmd *cobra.Command, api *client.Client, dryRun bool) error {
	defer api.Close()
	objects, unreadable := u.objectsToRestore()
	if err := u.checkFound(len(objects)); err != nil {
		return err
	}
	u.listSkipped(cmd)
	u.warn(cmd)
	action := "writing to"
	if dryRun {
		action = "dry run against"
	}
	cli.Notef(cmd, "%s the API server %s (context %s)", action, escape(api.Server), escape(api.Context))
	ctx, stop := cli.Interruptible(cmd)
	defer stop()
	secrets := make(map[string]map[string]any) // their data, by title
	for _, o := range objects {
		if !u.ShowSecrets && (object.Object{Fields: o.Manifest}).IsSecret() {
			secrets[o.Title] = nested.Map(o.Manifest, "data")
		}
	}
	report := func(title, outcome string) {
		if result, cause, ok := strings.Cut(outcome, ": "); ok {
			outcome = result + ": " + maskQuoted(cause, secrets[title])
		}
		fmt.Fprintf(cmd.OutOrStdout(), "%s: %s\n", title, escape(outcome))
	}
	for _, o := range unreadable {
		report(o.Title, "failed: "+o.Err.Error())
	}
	sum, err := restore.Run(ctx, api, objects, dryRun, report)
	for _, o := range objects {
		for _, text := range o.Warnings {
			cli.Warnf(cmd, "%s: the API server says: %s", o.Title, escape(maskQuoted(text, secrets[o.Title])))
		}
	}
	created, updated := "created", "updated"
	if dryRun {
		created, updated = "would be created", "would be updated"
	}
	total := len(objects) + len(unreadable)
	sum.Failed += len(unreadable)
	line := fmt.Sprintf("%d objects: %d %s, %d exist, %d failed", total, sum.Created, created, sum.Existing, sum.Failed)
	if sum.Updated > 0 {
		line += fmt.Sprintf(", %d %s", sum.Updated, updated)
	}
	cli.Notef(cmd, "%s", line)
	if len(u.replaces) > 0 && sum.Created > 0 && !dryRun {
		cli.Notef(cmd, "%s", u.replaceAdvice())
	}
	if (u.pastVersion || !u.InUse) && sum.Existing > 0 {
		cli.Notef(cmd, "--apply does not roll back objects that exist")
	}
	switch {
	case err != nil && ctx.Err() != nil:
		err = errors.New("interrupted; run the command again to continue")
	case err != nil:
		err = fmt.Errorf("%s; fix this and run the command again to continue", escape(err.Error()))
	case sum.Failed > 0:
		err = fmt.Errorf("%d of %d objects failed; fix the causes and run the command again", sum.Failed, total)
	case total == 0 && u.lost > 0:
		err = errAllCompacted
	}
	return errors.Join(err, u.incomplete())
}

// replaceAdvice says how to follow a warning that advises another restore of a created object.
func (u *undeleter) replaceAdvice() string {
	what, cautions := "another version", ""
	if slices.ContainsFunc(u.replaces, mayAdopt) {
		what += " or missing claims"
		cautions += ". Use kubectl delete --cascade=orphan, or Kubernetes also deletes the pods and claims that the object has adopted. " +
			"A new claim that a StatefulSet has created in place of a missing one stays, and undelete does not replace it"
	}
	if slices.ContainsFunc(u.replaces, func(r object.Resource) bool { return r.Kind == "Job" }) {
		cautions += ". After you delete a Job, delete its pods as well, or they keep running beside those of the next restore"
	}
	if slices.ContainsFunc(u.replaces, func(r object.Resource) bool { return r.Kind == "" }) {
		cautions += ". If you delete a custom resource, its controller may still destroy what the resource manages"
	}
	if slices.ContainsFunc(u.replaces, isStorage) {
		cautions += ". Before you delete a claim or volume, set the volume's reclaim policy to Retain, or you lose its data"
	}
	if slices.ContainsFunc(u.candidates, func(c *candidate) bool { return hasContents(c.resource) }) {
		cautions += ". Do not delete a namespace or definition: that deletes everything in it"
	}
	return "--apply replaces nothing, so to restore " + what + " as advised above, first delete the object that this run has created" + cautions
}

func isStorage(r object.Resource) bool {
	return r.Kind == "PersistentVolumeClaim" || r.Kind == "PersistentVolume"
}

// retainAdvice continues the advice to wait for the deletion of an object, if that can erase a volume.
func retainAdvice(r object.Resource) string {
	switch {
	case isStorage(r):
		return restore.RetainAdvice
	case hasContents(r) || r.Kind == "StatefulSet" || r.Kind == "":
		return restore.RetainOwnedAdvice
	}
	return ""
}

// mayAdopt reports whether r is a workload, or a custom resource, whose controller is unknown.
func mayAdopt(r object.Resource) bool {
	return r.Group == "apps" || r.Group == "batch" || r.Kind == "ReplicationController" || r.Kind == ""
}

// awaited has the API versions of the kinds that others must wait for, even if they are unreadable.
var awaited = map[string]string{"Secret": "v1", "PersistentVolumeClaim": "v1", "NetworkPolicy": "networking.k8s.io/v1"}

// objectsToRestore also returns the unreadable objects that are not among them.
func (u *undeleter) objectsToRestore() (objects, unreadable []*restore.Object) {
	u.Retained = func(string) bool { return true } // the API server is asked later
	for _, c := range u.candidates {
		made, e := u.prepare(c), u.current
		o := &restore.Object{Title: e.FullTitle(), Manifest: made.Fields, UID: c.uid, Doomed: c.doomed, LinkedUID: c.linkedUID, Stored: e.Object.Fields}
		o.VolumeAdvice = c.volumeAdvice
		switch {
		case e.Err != nil && awaited[e.Resource.Kind] != "":
			o.Err, o.Manifest = e.Err, map[string]any{
				"apiVersion": awaited[e.Resource.Kind], "kind": e.Resource.Kind, "metadata": map[string]any{"namespace": e.Namespace, "name": e.Name},
			}
		case e.Err != nil:
			o.Err, unreadable = e.Err, append(unreadable, o)
			continue
		case made.Fields == nil:
			continue
		case manifest.BuiltinKind(made) == "" && e.Object.Fields["status"] != nil:
			o.Manifest["status"] = e.Object.Fields["status"]
		}
		objects = append(objects, o)
	}
	return objects, unreadable
}

// maskQuoted masks a Secret's values in a message of the API server, where an admission policy may have quoted them.
func maskQuoted(message string, data map[string]any) string {
	var forms []string
	for _, value := range data {
		encoded := nested.String(value)
		plain, _ := base64.StdEncoding.DecodeString(encoded) // what the API server cannot decode has no plain form
		quoted := strconv.Quote(string(plain))
		forms = append(forms, encoded, strings.TrimSpace(string(plain)), quoted[1:len(quoted)-1])
	}
	slices.SortFunc(forms, func(a, b string) int { return len(b) - len(a) }) // one value may contain another
	for _, form := range forms {
		if len(form) >= 4 { // a shorter one would match by chance
			message = strings.ReplaceAll(message, form, objects.Masked)
		}
	}
	return message
}
