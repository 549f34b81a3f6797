package object

import (
	"slices"
	"strings"
	"unicode"

	"github.com/keelson-io/keelson/internal/kube/nested"
)

// masked replaces a value, whatever its length.
const masked = "***"

// The parts of a Secret that are known to hold no secret. Everything else is masked: tools keep
// copies of the data in annotations, and damage can move it into any field.
var (
	harmlessFields   = []string{"type", "immutable"}
	harmlessMetadata = []string{
		"name", "generateName", "namespace", "selfLink", "uid", "resourceVersion", "generation", "creationTimestamp",
		"deletionTimestamp", "deletionGracePeriodSeconds", "labels", "finalizers",
	}
	harmlessInLists = map[string][]string{
		"ownerReferences": {"apiVersion", "kind", "name", "uid", "controller", "blockOwnerDeletion"},
		managedFields:     {"manager", "operation", "apiVersion", "time", "fieldsType", "fieldsV1", "subresource"},
	}
	harmlessAnnotations = []string{
		"kubernetes.io/service-account.name", "kubernetes.io/service-account.uid",
		"meta.helm.sh/release-name", "meta.helm.sh/release-namespace", "helm.sh/hook", "helm.sh/resource-policy",
		"cert-manager.io/certificate-name", "cert-manager.io/common-name", "cert-manager.io/alt-names",
		"cert-manager.io/issuer-name", "cert-manager.io/issuer-kind", "cert-manager.io/issuer-group",
		"argocd.argoproj.io/tracking-id",
	}
)

// IsSecret reports whether the object is a Secret of the core group.
func (o Object) IsSecret() bool {
	return o.Kind() == "Secret" && !strings.Contains(o.APIVersion(), "/")
}

// MaskSecrets applies Mask to a Secret, and to those in a List. It changes Fields.
func (o Object) MaskSecrets() {
	if o.IsSecret() {
		o.Mask()
	} else if strings.HasSuffix(o.Kind(), "List") {
		for _, item := range nested.List(o.Fields, "items") {
			Object{Fields: nested.Map(item)}.MaskSecrets()
		}
	}
}

// Mask treats the object as a Secret, whatever its kind: it replaces every value that is not
// known to be harmless. The names of data and annotations stay. It changes Fields.
func (o Object) Mask() {
	for name, value := range o.Fields {
		switch {
		case name == "data" || name == "stringData":
			o.Fields[name] = maskExcept(value, nil)
		case name == "metadata":
			maskMetadata(nested.Map(value)) // Decode makes it a map
		case name == "apiVersion" && value == "v1", name == "kind" && value == "Secret":
		case !slices.Contains(harmlessFields, name):
			o.Fields[name] = masked
		default:
			o.Fields[name] = maskStray(value)
		}
	}
}

func maskMetadata(metadata map[string]any) {
	// After a damaged length, an annotation's key and value can be read as name and generateName.
	const keptOfPrefix = 58 // kube-apiserver truncates a longer generateName
	if prefix := nested.String(metadata, "generateName"); !strings.HasPrefix(nested.String(metadata, "name"), prefix[:min(len(prefix), keptOfPrefix)]) {
		metadata["generateName"] = masked
	}
	for name, value := range metadata {
		list, isList := value.([]any)
		switch {
		case name == "annotations":
			metadata[name] = maskExcept(value, harmlessAnnotations)
		case isList && harmlessInLists[name] != nil:
			for i, item := range list {
				list[i] = maskExcept(item, harmlessInLists[name])
			}
		case !slices.Contains(harmlessMetadata, name):
			metadata[name] = masked
		default:
			metadata[name] = maskStray(value)
		}
	}
}

// stray reports whether text cannot be a name, key, UID, label or finalizer. It then comes from other
// fields of a damaged value: protobuf has control characters, and a copy of the Secret has quotes.
func stray(text string) bool {
	return strings.ContainsFunc(text, func(r rune) bool { return unicode.IsControl(r) || r == '"' })
}

func maskStrayKeys(fields map[string]any) {
	for name := range fields {
		if stray(name) {
			delete(fields, name)
			fields[masked] = masked
		}
	}
}

func maskStray(value any) any {
	switch value := value.(type) {
	case string:
		if stray(value) {
			return masked
		}
	case []any:
		for i, item := range value {
			value[i] = maskStray(item)
		}
	case map[string]any:
		maskStrayKeys(value)
		for name, item := range value {
			value[name] = maskStray(item)
		}
	}
	return value
}

// maskExcept masks the values of a map, or all of any other value.
func maskExcept(value any, harmless []string) any {
	fields, ok := value.(map[string]any)
	if !ok && value != nil {
		return masked
	}
	maskStrayKeys(fields)
	for name := range fields {
		if !slices.Contains(harmless, name) {
			fields[name] = masked
		}
	}
	return value
}
