package apply

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/client"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// create creates an object. It leaves created unset if somebody else was faster.
func (r *restorer) create(ctx context.Context, o *Object, defined bool) (err error) {
	switch err = cmp.Or(o.Err, r.holdBack(o)); {
	case err != nil:
	case o.is("PersistentVolumeClaim"):
		err = r.chooseVolume(ctx, o)
	case o.is("PersistentVolume"):
		err = r.rejoinClaim(ctx, o)
	}
	if err != nil {
		return err
	}
	if r.dryRun && r.namespaces[o.namespace()] {
		r.assumeCreated(o, "its namespace")
		return nil
	}
	if err := r.awaitAccount(ctx, o); err != nil {
		return err
	}
	if metadata := nested.Map(o.Manifest, "metadata"); o.blank() && onlyNames(metadata) {
		// The API server records no manager for an empty object, so a second run would not recognize it.
		metadata[model.ManagersField] = []any{Marker(FieldManager, o.Manifest["apiVersion"])}
	}
	var made map[string]any
	var refused []string
	err = retry(ctx, func(err error) bool {
		unserved := client.Code(err) == http.StatusNotFound && !strings.HasPrefix(err.Error(), `namespaces "`)
		return defined && unserved || r.awaitsController(o, err)
	}, func() (err error) {
		made, refused, err = r.post(ctx, o)
		return err
	})
	if client.Code(err) == http.StatusConflict {
		if o.current, _ = r.get(ctx, o.path()); o.current != nil { // otherwise the conflict is the error
			return nil
		}
	}
	if needed := r.plannedDependency(o, err); needed != nil {
		r.assumeCreated(o, needed.Title)
		return nil
	}
	if err != nil && strings.Contains(err.Error(), "status unknown for quota") {
		return fmt.Errorf("%w; the quota controller can take five minutes to count a new resource type", err)
	} else if err != nil {
		return err
	}
	if o.created = true; r.dryRun {
		r.planned = append(r.planned, o)
	} else {
		o.current, o.made = made, made
	}
	if o.is("Namespace") {
		r.namespaces[o.name()] = true
	}
	if made["kind"] == o.Manifest["kind"] {
		r.dropped = append(r.dropped, o.lostFields(made)...)
	}
	o.statusUnknown = slices.Contains(r.dropped, "status")
	r.did(o, Done, "created")
	if len(refused) > 0 {
		r.note(o, "cannot keep its old "+strings.Join(refused, ", ")+": in use, or not allowed in this cluster")
	}
	return nil
}

// awaitAccount makes sure that the ServiceAccount of a token Secret exists, because a controller
// would delete the Secret otherwise. A new namespace gets its account "default" after a moment.
func (r *restorer) awaitAccount(ctx context.Context, o *Object) error {
	if r.dryRun || !o.is("Secret") || o.Manifest["type"] != "kubernetes.io/service-account-token" {
		return nil
	}
	name := nested.String(o.Manifest, "metadata", "annotations", "kubernetes.io/service-account.name")
	accounts := resource{base: "/api/v1", name: "serviceaccounts", namespaced: true}
	err := retry(ctx, func(err error) bool { return name == "default" && client.Code(err) == http.StatusNotFound }, func() error {
		_, err := r.do(ctx, http.MethodGet, accounts.path(o.namespace(), name), nil)
		return err
	})
	switch client.Code(err) {
	case http.StatusNotFound:
		return fmt.Errorf("its ServiceAccount %s does not exist, so Kubernetes would delete it", name)
	case http.StatusForbidden: // the user may still create Secrets
		return nil
	}
	return err
}

// notFoundTexts has, by kind, how the API server refuses an object that refers to a missing one.
var notFoundTexts = map[string]string{
	"ServiceAccount": `serviceaccount "%s" not found`,
	"PriorityClass":  `no PriorityClass with name %s was found`,
	"RuntimeClass":   `RuntimeClass "%s" not found`,
	"Role":           `.rbac.authorization.k8s.io "%s" not found`,
	"ClusterRole":    `.rbac.authorization.k8s.io "%s" not found`,
}

// plannedDependency returns the object whose absence caused a refusal, if a real run would have
// created it by now.
func (r *restorer) plannedDependency(o *Object, err error) *Object {
	if err == nil {
		return nil
	}
	for _, p := range r.planned {
		text, known := notFoundTexts[p.builtinKind()]
		visible := p.namespace() == "" || p.namespace() == o.namespace()
		if known && visible && strings.Contains(err.Error(), fmt.Sprintf(text, p.name())) {
			return p
		}
	}
	return nil
}

// awaitsController reports whether admission refused an object only because the controllers
// have not yet set up its new namespace.
func (r *restorer) awaitsController(o *Object, err error) bool {
	return !r.dryRun && client.Code(err) == http.StatusForbidden && (strings.Contains(err.Error(), "status unknown for quota") ||
		r.namespaces[o.namespace()] && strings.Contains(err.Error(), `serviceaccount "default" not found`))
}
