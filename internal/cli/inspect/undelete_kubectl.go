package inspect

import (
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/restore"
	"github.com/keelson-io/keelson/pkg/object"
)

// dropLastApplied removes the record of the last kubectl apply, and reports whether there was one.
// kubectl create and replace would overwrite it with the whole manifest, and the next apply would
// then remove every field that its file lacks, such as a generated password.
func dropLastApplied(made object.Object) bool {
	metadata := nested.Map(made.Fields, "metadata")
	annotations := nested.Map(metadata, "annotations")
	_, had := annotations[restore.LastApplied]
	if delete(annotations, restore.LastApplied); len(annotations) == 0 {
		delete(metadata, "annotations")
	}
	return had
}

// warnFinalizers names the finalizers that a rollback to made would remove.
func (u *undeleter) warnFinalizers(c *candidate, made object.Object) {
	var lost []string
	for _, finalizer := range c.finalizers {
		if name := nested.String(finalizer); !slices.Contains(nested.List(made.Fields, "metadata", "finalizers"), any(name)) {
			lost = append(lost, name)
		}
	}
	if len(lost) > 0 {
		u.Warn("has finalizers that this version lacks, and kubectl replace removes them: " + strings.Join(lost, ", "))
	}
}
