package query

import (
	"errors"

	"github.com/keelson-io/keelson/internal/base/nested"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/helm"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/pkg/object"
	"github.com/keelson-io/keelson/pkg/past/change"
)

// Ties has the facts that relate a write to others. For a deletion, they are from the last version.
type Ties struct {
	UID         string
	Owners      []string // their UIDs, and for a volume, that of its claim
	Terminating bool
	Encrypted   bool // so nothing else is known

	Release helm.Release
	Hook    bool
	Status  helm.Status // if it is the record of a release

	Trackers []gitops.Link
	// For a sync:
	Identities []gitops.Link
	Progress   gitops.Progress
}

func tiesOf(e *Entry) Ties {
	fields := e.Object.Fields
	if fields == nil {
		return Ties{Terminating: e.Brief != nil && e.Brief.Deleting, Encrypted: errors.Is(e.Err, object.ErrEncrypted)}
	}
	t := Ties{
		UID: model.UID(fields), Terminating: !change.DeletionBegan(fields).IsZero(),
		Release: helm.ReleaseOf(fields), Hook: helm.IsHook(fields), Status: helm.StatusOf(fields),
		Trackers: gitops.Trackers(fields), Identities: gitops.Identities(e.Group(), fields), Progress: gitops.ProgressOf(e.Group(), fields),
	}
	for _, ref := range model.Owners(fields) {
		t.Owners = append(t.Owners, nested.String(ref, "uid"))
	}
	if claim := model.ClaimUID(fields); claim != "" {
		t.Owners = append(t.Owners, claim)
	}
	return t
}
