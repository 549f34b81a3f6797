package writers

import (
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/manifest"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// Subject has the facts about an object that a verdict needs.
type Subject struct {
	Key, Title string
	Managers   []string // see the function Managers
	Turnover   bool     // the result of IsTurnover, which is costly, and matters only for an event without a writer

	custom, runtime, irreplaceable bool

	owned         bool     // by a controller, a pod or a node
	adopters      []string // they have given it an owner
	statusWriters []string
	deployers     []string // they have set one of the deployMarks
	trackers      []string // they have set one of gitops.Marks
}

// deployMarks are the labels and annotations by which tools recognize their objects.
var deployMarks = append([]string{"kubectl.kubernetes.io/last-applied-configuration"}, gitops.Marks...)

// NewSubject describes an object by some of its versions, which may be nil.
func NewSubject(key, title string, r object.Resource, versions ...map[string]any) *Subject {
	s := &Subject{Key: key, Title: title, custom: IsCustom(r), runtime: model.KindOf(r.Group, r.Name, r.Kind).Runtime}
	s.irreplaceable = model.Builtin(r.Kind).Irreplaceable
	for _, fields := range versions {
		s.Managers = append(s.Managers, Managers(fields)...)
		s.owned = s.owned || model.IsOwned(fields)
		for _, entry := range model.Entries(fields) {
			s.addManager(entry)
		}
	}
	return s
}

func (s *Subject) addManager(entry any) {
	name, metadata := model.Manager(entry), model.FieldSet(entry, "f:metadata")
	if hasStatus(entry) {
		s.statusWriters = append(s.statusWriters, name)
	}
	if metadata[model.FieldKey+model.OwnersField] != nil {
		s.adopters = append(s.adopters, name)
	}
	if holdsMark(entry, gitops.Marks) {
		s.trackers = append(s.trackers, name)
	}
	if holdsMark(entry, deployMarks) {
		s.deployers = append(s.deployers, name)
	}
}

func holdsMark(entry any, marks []string) bool {
	metadata := model.FieldSet(entry, "f:metadata")
	return slices.ContainsFunc(marks, func(mark string) bool {
		return nested.Map(metadata, "f:annotations", "f:"+mark) != nil || nested.Map(metadata, "f:labels", "f:"+mark) != nil
	})
}

// hasStatus also covers custom resources without the subresource. Generated manifests often have an empty status.
func hasStatus(entry any) bool {
	return model.OfStatus(entry) || len(model.FieldSet(entry, "f:status")) > 0
}

// IsMarker reports whether an entry of managedFields only records that keelson has restored the object.
func IsMarker(entry any) bool {
	return IsOwn(model.Manager(entry)) && nested.String(entry, "operation") == "Apply"
}

// Managers returns the field managers of an object, except those of its status and keelson's markers.
func Managers(fields map[string]any) (names []string) {
	for _, entry := range model.Entries(fields) {
		if !model.OfStatus(entry) && !IsMarker(entry) {
			names = append(names, model.Manager(entry))
		}
	}
	return names
}

// IsCustom reports whether a resource is not built into Kubernetes.
func IsCustom(r object.Resource) bool { return r.Kind == "" && r.Name != "" }

var controlPlanes = []string{"kube-apiserver", "kube-controller-manager", "k3s", "kubelite"}

// IsTurnover reports whether Kubernetes replaces an object routinely. fields is nil if they are unknown.
// The history's index marks the most frequent of these objects, so that they need not be read.
func IsTurnover(r object.Resource, fields map[string]any) bool {
	if model.KindOf(r.Group, r.Name, r.Kind).Runtime {
		return r.Kind != "Node"
	}
	if fields == nil {
		return false
	}
	if r.Kind == "Endpoints" && slices.Contains(controlPlanes, strings.Join(Managers(fields), ",")) {
		return true // before Kubernetes 1.33, no label marks those of a Service
	}
	left := manifest.SkipReason(object.Object{Fields: fields})
	return left != "" && (left != manifest.Ended || model.IsOwned(fields)) // any pod looks finished when it is deleted
}
