// Package model has keelson's knowledge of Kubernetes objects: their metadata, their managed fields, and one table of kinds.
// It is pure, and works on decoded JSON. A nil object has no fields. The functions that set a field need an object with metadata.
package model

import (
	"cmp"
	"regexp"
	"slices"

	"github.com/keelson-io/keelson/internal/kube/nested"
)

// The names of fields in the metadata, for paths and patches.
const (
	OwnersField   = "ownerReferences"
	ManagersField = "managedFields"
)

// UID returns the identity of an object, which changes if it is created again.
func UID(fields map[string]any) string { return nested.String(fields, "metadata", "uid") }

// Owners returns the owner references of an object.
func Owners(fields map[string]any) []any { return nested.List(fields, "metadata", OwnersField) }

// SetOwners replaces the owner references of an object.
func SetOwners(fields map[string]any, refs []any) { nested.Map(fields, "metadata")[OwnersField] = refs }

// IsOwned reports whether an object belongs to a controller, a pod or a node.
func IsOwned(fields map[string]any) bool {
	return slices.ContainsFunc(Owners(fields), func(ref any) bool {
		return nested.Get[bool](ref, "controller") || slices.Contains([]string{"Pod", "Node"}, nested.String(ref, "kind"))
	})
}

// IsToken reports whether a Secret is a credential for the API server, which is revoked by deleting it.
func IsToken(secret map[string]any) bool {
	kind := nested.String(secret, "type")
	return secret["kind"] == "Secret" && (kind == "kubernetes.io/service-account-token" || kind == "bootstrap.kubernetes.io/token")
}

// AccountOf returns the UID of the ServiceAccount with which a controller deletes a token Secret, or "".
func AccountOf(secret map[string]any) string {
	if secret["type"] != "kubernetes.io/service-account-token" {
		return ""
	}
	return nested.String(secret, "metadata", "annotations", "kubernetes.io/service-account.uid")
}

// Finalizers returns the finalizers of an object.
func Finalizers(fields map[string]any) []any { return nested.List(fields, "metadata", "finalizers") }

// Mark returns an annotation or else a label.
func Mark(fields map[string]any, name string) string {
	return cmp.Or(nested.String(fields, "metadata", "annotations", name), nested.String(fields, "metadata", "labels", name))
}

// Words returns the words in the values of an object, which include the names of those that it refers to.
func Words(fields map[string]any) map[string]bool {
	words := make(map[string]bool)
	var add func(value any)
	add = func(value any) {
		for _, word := range wordPattern.FindAllString(nested.String(value), -1) {
			words[word] = true
		}
		for name, part := range nested.Map(value) {
			if name != ManagersField {
				add(part)
			}
		}
		for _, item := range nested.List(value) {
			add(item)
		}
	}
	add(fields)
	return words
}

var wordPattern = regexp.MustCompile(`[\w.-]+`)
