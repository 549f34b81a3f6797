package objects

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past/manifest"
)

// Writers selects changes by the names of field managers. "unknown" selects those without one,
// such as all deletions, and "kubectl" each of its commands.
type Writers []string

// Match reports whether a change with these managers is selected.
func (w Writers) Match(managers ...string) bool {
	if len(managers) == 0 {
		managers = []string{unknown}
	}
	for _, name := range w {
		name = strings.TrimSpace(name)
		for _, manager := range managers {
			// Helm writes its objects as helm, and the records of its releases as Helm.
			if strings.EqualFold(name, manager) || strings.EqualFold(name, "kubectl") && strings.HasPrefix(manager, "kubectl-") {
				return true
			}
		}
	}
	return false
}

// WriterText names the managers of a change.
func WriterText(managers []string) string {
	return escape(cmp.Or(strings.Join(managers, ","), unknown))
}

var (
	// deployers write what people have decided, even if they are controllers.
	deployers   = regexp.MustCompile(`(?i)^(kubectl.*|keelson-.*|helm|(argocd|helm|kustomize)-controller)$`)
	controllers = regexp.MustCompile(`^(kube-apiserver|kube-scheduler|kubelet|kubelite|k3s|rke2|manager|cainjector|kyverno|keda|cilium-agent)$` +
		`|^(cert-manager|api-priority-and-fairness|k3s-supervisor|rke2-supervisor|csi)\b|\b(controller|operator|autoscaler|provisioner)\b`)
)

// IsController reports whether a field manager has the name of a controller. Kubernetes records nothing else about it.
func IsController(manager string) bool {
	return controllers.MatchString(manager) && !deployers.MatchString(manager)
}

// OnlyControllers reports whether there are managers, and all of them are controllers.
func OnlyControllers(managers []string) bool {
	return len(managers) > 0 && !slices.ContainsFunc(managers, func(name string) bool { return !IsController(name) })
}

// Managers returns the field managers of an object, except those of its status.
func Managers(fields map[string]any) (names []string) {
	for _, entry := range nested.List(fields, "metadata", "managedFields") {
		if nested.String(entry, "subresource") != "status" {
			names = append(names, nested.String(entry, "manager"))
		}
	}
	return names
}

// Runtime reports whether a resource records what runs where, so that an old version is simply wrong.
func Runtime(r object.Resource) bool {
	kinds := []string{"Node", "CSINode", "CSIStorageCapacity", "VolumeAttachment", "IPAddress", "ResourceSlice", "LeaseCandidate", "StorageVersion"}
	calico := []string{"ipamblocks", "ipamhandles", "blockaffinities"}
	return Noisy(r) || slices.Contains(kinds, r.Kind) || r.Group == "crd.projectcalico.org" && slices.Contains(calico, r.Name)
}

// Owned reports whether an object belongs to a controller, a pod or a node.
func Owned(fields map[string]any) bool {
	return slices.ContainsFunc(nested.List(fields, "metadata", "ownerReferences"), func(ref any) bool {
		kind := nested.String(ref, "kind")
		return nested.Get[bool](ref, "controller") || kind == "Pod" || kind == "Node"
	})
}

// Disposable reports whether Kubernetes replaces an object routinely.
func Disposable(o object.Object) bool {
	_, left := new(manifest.Maker).Make(o)
	return left != "" && (left != manifest.Ended || Owned(o.Fields))
}

// presumablyRoutine judges a decoded change without a known writer by its object.
func presumablyRoutine(e *Entry) bool {
	switch o := e.Object; {
	case o.Fields == nil, e.Deleted && Irreplaceable(e.Resource), e.Resource.Kind == "Node":
		return false
	default:
		return Owned(o.Fields) || OnlyControllers(Managers(o.Fields)) || Disposable(o)
	}
}

// Irreplaceable reports whether a controller's replacement for a deleted object would have other contents.
func Irreplaceable(r object.Resource) bool {
	return slices.Contains([]string{"Secret", "PersistentVolumeClaim", "PersistentVolume"}, r.Kind)
}
