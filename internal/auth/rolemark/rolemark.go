// Package rolemark has the reserved keys through which keelson tenant talks to a server.
//
// A mark is a setting of a role, stored as a read permission on the single key
// "keelson:NAME=VALUE". It therefore changes atomically with the users and roles, travels
// in every snapshot, and needs no new kind of record. etcd and older servers ignore it.
package rolemark

import (
	"slices"
	"strconv"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
)

// Reserved begins all reserved keys.
const Reserved = "keelson:"

// The marks that a server obeys. If a user's roles have several values, the largest counts.
const (
	// Quota replaces --quota-user-bytes for the role's users.
	Quota = "quota-bytes"
	// Oldest is the oldest revision that the role's users may read or watch. To them,
	// earlier revisions are compacted.
	Oldest = "oldest-revision"
	// Created is a revision at which the tenant had no keys yet. The History service hides
	// earlier versions, which belong to a deleted tenant with the same prefix.
	Created = "created-revision"
)

// Limits has these marks. 0 means that a mark is not set.
type Limits struct{ Quota, Oldest, Created int64 }

// Add adds the marks of a role.
func (l *Limits) Add(permissions []*authpb.Permission) {
	l.Quota = max(l.Quota, Number(permissions, Quota))
	l.Oldest = max(l.Oldest, Number(permissions, Oldest))
	l.Created = max(l.Created, Number(permissions, Created))
}

// DropRevisions removes the marks that are revisions, for a copy that renumbers them. It
// replaces each role's slice of permissions, which may be shared.
func DropRevisions(roles []*authpb.Role) {
	for _, r := range roles {
		r.KeyPermission = slices.DeleteFunc(slices.Clone(r.KeyPermission), func(p *authpb.Permission) bool {
			name, _, ok := Parse(p)
			return ok && (name == Oldest || name == Created)
		})
	}
}

// RaiseKey begins the keys that raise the revision. If root puts a decimal number there, the
// put gets that revision. If the store has reached it already, nothing is written.
const RaiseKey = Reserved + "raise-revision/"

// MaxRevision bounds a raised revision. It leaves room for later writes and restores.
const MaxRevision = 1 << 60

// Key returns the key that stores a mark.
func Key(name, value string) string { return Reserved + name + "=" + value }

// Parse returns the mark that p stores, if any.
func Parse(p *authpb.Permission) (name, value string, ok bool) {
	mark, reserved := strings.CutPrefix(string(p.Key), Reserved)
	if !reserved || p.PermType != authpb.Permission_READ || len(p.RangeEnd) > 0 {
		return "", "", false
	}
	return strings.Cut(mark, "=")
}

// Number returns the largest value of a numeric mark, or 0 if there is none.
func Number(permissions []*authpb.Permission, name string) (largest int64) {
	for _, p := range permissions {
		if has, value, ok := Parse(p); ok && has == name {
			if n, err := strconv.ParseInt(value, 10, 64); err == nil {
				largest = max(largest, n)
			}
		}
	}
	return largest
}
