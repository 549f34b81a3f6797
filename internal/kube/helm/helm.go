// Package helm recognizes the objects and records of Helm releases.
package helm

import (
	"path"
	"strings"

	"github.com/keelson-io/keelson/internal/kube/nested"
)

// Release identifies a release. The zero value is none.
type Release struct{ Namespace, Name string }

// ReleaseOf returns the release that an object belongs to.
func ReleaseOf(fields map[string]any) Release {
	annotations := nested.Map(fields, "metadata", "annotations")
	return Release{nested.String(annotations, "meta.helm.sh/release-namespace"), nested.String(annotations, "meta.helm.sh/release-name")}
}

// IsHook reports whether an object is a hook, which does not name its release.
func IsHook(fields map[string]any) bool {
	return nested.String(fields, "metadata", "annotations", "helm.sh/hook") != ""
}

// RecordOf returns the release of which a Secret records one revision. It needs only the name, since the value may be encrypted.
func RecordOf(namespace, name string) Release {
	name, ok := strings.CutPrefix(name, "sh.helm.release.v1.")
	if !ok {
		return Release{}
	}
	return Release{namespace, strings.TrimSuffix(name, path.Ext(name))}
}

// Status is the state of a record.
type Status string

// Helm sets one of the first four before it changes any object, and another status when it has finished.
const (
	Installing   Status = "pending-install"
	Upgrading    Status = "pending-upgrade"
	RollingBack  Status = "pending-rollback"
	Uninstalling Status = "uninstalling"
	Uninstalled  Status = "uninstalled"
	Failed       Status = "failed"
)

// StatusOf returns the status of a record.
func StatusOf(record map[string]any) Status {
	return Status(nested.String(record, "metadata", "labels", "status"))
}

// InProgress reports whether Helm is at work.
func (s Status) InProgress() bool {
	return s == Uninstalling || strings.HasPrefix(string(s), "pending-")
}

// Removes reports whether helm uninstall has marked the record.
func (s Status) Removes() bool { return s == Uninstalling || s == Uninstalled }
