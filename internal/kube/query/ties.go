package query

import (
	"errors"

	"github.com/keelson-io/keelson/internal/kube/cascade"
	"github.com/keelson-io/keelson/internal/kube/change"
	"github.com/keelson-io/keelson/internal/kube/gitops"
	"github.com/keelson-io/keelson/internal/kube/helm"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// Ties has the facts that relate a write to others. For a deletion, they are from the last version.
type Ties struct {
	Cascade     cascade.Ties
	UID         string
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
	ties := cascade.TiesOf(e.Resource, e.Namespace, e.Name, fields)
	if fields == nil {
		return Ties{Cascade: ties, Terminating: e.Brief != nil && e.Brief.Deleting, Encrypted: errors.Is(e.Err, object.ErrEncrypted)}
	}
	if claim := model.ClaimUID(fields); claim != "" { // only the log shows this tie: an erased volume cannot return
		ties.Owners = append(ties.Owners, claim)
	}
	return Ties{
		Cascade: ties, UID: model.UID(fields), Terminating: !change.DeletionBegan(fields).IsZero(),
		Release: helm.ReleaseOf(fields), Hook: helm.IsHook(fields), Status: helm.StatusOf(fields),
		Trackers: gitops.Trackers(fields), Identities: gitops.Identities(e.Group(), fields), Progress: gitops.ProgressOf(e.Group(), fields),
	}
}
