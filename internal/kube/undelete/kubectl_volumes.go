package undelete

import (
	"context"
	"fmt"

	"github.com/keelson-io/keelson/internal/base/shellquote"
	"github.com/keelson-io/keelson/internal/history/past"
	"github.com/keelson-io/keelson/internal/kube/apply"
	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/query"
)

// volume is what undelete needs to know about a PersistentVolume.
type volume struct {
	unreadable bool
	retained   bool // it keeps its data when its claim is deleted

	// Its claimRef.
	namespace, claim, uid string

	reservation string // the patch that reserves it for that claim
	doubt       string // why it may lack the claim's data, if no claim holds it
}

// volumes decides whether a restored claim gets its volume back.
type volumes struct {
	byName     map[string]volume
	stale      bool            // the source is a backup
	hidden     bool            // the user may not read volumes
	liveClaims map[string]bool // UIDs of the claims that exist now; empty for a backup, which cannot know
}

// readVolumes reads the persistent volumes, and the claims that may still use them.
func (p *planner) readVolumes(ctx context.Context) (*volumes, error) {
	v := &volumes{stale: !p.InUse, byName: make(map[string]volume), liveClaims: make(map[string]bool)}
	each := func(kind string, fn func(*query.Entry)) error {
		return p.Live(ctx, past.In(p.under(kind+"/")...), 0, func(found *past.Version) error {
			fn(p.DecodeEntry(found))
			return nil
		})
	}
	err := each("persistentvolumes", func(e *query.Entry) {
		ref := nested.Map(e.Object.Fields, "spec", "claimRef")
		v.byName[e.Name] = volume{
			unreadable: e.Err != nil, retained: reclaimPolicy(e.Object) == "Retain", reservation: apply.Reservation(e.Object.Fields),
			namespace: nested.String(ref, "namespace"), claim: nested.String(ref, "name"), uid: nested.String(ref, "uid"),
			doubt: apply.DataInDoubt(e.Object.Fields),
		}
	})
	if err == nil && p.InUse && len(v.byName) > 0 {
		err = each("persistentvolumeclaims", func(e *query.Entry) { v.liveClaims[model.UID(e.Object.Fields)] = true })
	}
	if v.hidden = query.Denied(err); v.hidden {
		return v, nil
	}
	return v, err
}

// restoring records a volume whose manifest is printed. It comes back reserved for its claim.
func (v *volumes) restoring(e *query.Entry) {
	if _, exists := v.byName[e.Name]; !exists {
		ref := nested.Map(e.Object.Fields, "spec", "claimRef")
		v.byName[e.Name] = volume{namespace: nested.String(ref, "namespace"), claim: nested.String(ref, "name")}
	}
}

// keepsVolume reports whether the manifest of a claim keeps naming its volume, and what the user
// has to know about it. ifGone is added to the note if the volume does not exist.
func (v *volumes) keepsVolume(name string, claim *query.Entry, ifGone string) (keeps bool, note string) {
	one, exists := v.byName[name]
	lost := func(why string) (bool, string) {
		keeps, outcome := apply.Fallback(claim.Object.Fields, "volume "+name+" "+why)
		if !exists {
			outcome += ifGone
		}
		return keeps, escape("claim " + claim.Name + " " + outcome)
	}
	const unsure = " in this source, but may have changed since (use --apply, which asks the API server)"
	taken := one.claim != "" && (one.namespace != claim.Namespace || one.claim != claim.Name)
	switch {
	case v.hidden || one.unreadable: // a claim that waits is safer than one that starts empty
		return true, fmt.Sprintf("volume %s cannot be read, so claim %s still names it; "+
			"the claim stays pending if the volume is gone or released", escape(name), escape(claim.Name))
	case taken && v.stale:
		return lost("belongs to claim " + one.namespace + "/" + one.claim + unsure)
	case taken:
		return lost("belongs to claim " + one.namespace + "/" + one.claim + " now")
	case one.uid != "" && v.liveClaims[one.uid]:
		return true, ""
	case one.uid == "" && one.doubt != "":
		return true, escape("claim " + claim.Name + " " + one.doubt)
	case exists && one.uid == "": // already reserved
		return true, ""
	case !one.retained && v.stale:
		return lost("is missing or not retained" + unsure)
	case !one.retained && exists:
		keeps, note = lost("is not retained")
		return keeps, note + apply.RescueAdvice
	case !one.retained:
		return lost("is gone")
	}
	owner := escape(claim.Namespace + "/" + claim.Name)
	if v.stale {
		owner += unsure
	}
	return true, fmt.Sprintf("volume %s still has the data of claim %s; "+
		"to let only the restored claim bind it, run kubectl patch pv %s --type=json -p %s",
		escape(name), owner, shellquote.Word(name), shellquote.Word(one.reservation))
}
