package gitops

import (
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/keelson-io/keelson/internal/kube/model"
	"github.com/keelson-io/keelson/internal/kube/nested"
)

// Issuer has the facts about a controller that generates a key for an object, and keeps it in a Secret. It replaces the
// key if the object has its Condition, and sets that condition if the Secret does not match the object's current request.
type Issuer struct {
	Name              string // for people
	APIVersion        string
	Kind, RequestKind string
	Condition         string

	output    string // the field of the object's spec that names the Secret
	issuedFor string // the annotation of a Secret that names the object
	temporary string // the label of the Secrets that it needs only until a request is answered
	revision  string // the annotation of a request that equals the object's status.revision while it is the current one
	answer    string // the entry of the Secret that equals the status.certificate of its request

	work      []string // the fields of the status that belong to an issuance
	scheduled []string // the reasons of the condition that are no reaction to a change
}

func findIssuer(matches func(*Issuer) bool) *Issuer {
	for _, c := range controllers {
		if c.issuer != nil && matches(c.issuer) {
			return c.issuer
		}
	}
	return nil
}

// IssuerOf returns the controller that has filled a Secret, and the name of the object for which it has; nil if there is none.
func IssuerOf(secret map[string]any) (i *Issuer, name string) {
	i = findIssuer(func(i *Issuer) bool { return secret["kind"] == "Secret" && model.Mark(secret, i.issuedFor) != "" })
	if i == nil {
		return nil, ""
	}
	return i, model.Mark(secret, i.issuedFor)
}

// OutputOf returns the name of the Secret that an object's controller generates for it, or "".
func OutputOf(resource string, fields map[string]any) string {
	if i := controllers[resource].issuer; i != nil {
		return nested.String(fields, "spec", i.output)
	}
	return ""
}

// IsTemporary reports whether a Secret's controller deletes it by itself, once it has stored the values elsewhere.
func IsTemporary(secret map[string]any) bool {
	return findIssuer(func(i *Issuer) bool { return model.Mark(secret, i.temporary) == "true" }) != nil && model.IsOwned(secret)
}

// IsRequest reports whether a controller fills Secrets from objects of a GROUP/KIND.
func IsRequest(kind string) bool {
	return findIssuer(func(i *Issuer) bool { return kind == path.Join(path.Dir(i.APIVersion), i.RequestKind) }) != nil
}

// IdleStatus returns the status of an object without the parts that ask its controller to act.
func IdleStatus(resource string, fields map[string]any) any {
	if i := controllers[resource].issuer; i != nil {
		return i.Idle(fields)
	}
	return fields["status"]
}

// Idle returns the status of an object without a pending issuance.
func (i *Issuer) Idle(fields map[string]any) any {
	if pending, _ := i.Pending(fields); !pending {
		return fields["status"]
	}
	status := maps.Clone(nested.Map(fields, "status"))
	status["conditions"] = slices.DeleteFunc(slices.Clone(nested.List(status, "conditions")), i.asks)
	for _, name := range i.work {
		delete(status, name)
	}
	return status
}

func (i *Issuer) asks(condition any) bool {
	return nested.String(condition, "type") == i.Condition && nested.String(condition, "status") == "True"
}

// Pending reports whether the controller is about to replace an object's key, and whether it would do so without any incident.
func (i *Issuer) Pending(fields map[string]any) (pending, scheduled bool) {
	for _, condition := range nested.List(fields, "status", "conditions") {
		if i.asks(condition) {
			return true, slices.Contains(i.scheduled, nested.String(condition, "reason"))
		}
	}
	return false, false
}

// Outdates reports whether a request is the current one of an object, and was answered with other values than a Secret has.
func (i *Issuer) Outdates(request, fields, secret map[string]any) bool {
	owned := slices.ContainsFunc(model.Owners(request), func(ref any) bool { return nested.String(ref, "uid") == model.UID(fields) })
	current := model.Mark(request, i.revision) == fmt.Sprint(nested.Get[any](fields, "status", "revision"))
	return owned && current && nested.String(request, "status", "certificate") != nested.String(secret, "data", i.answer)
}
