// Package tenant creates, copies and deletes one tenant of a shared server, as a client with
// the role root. A tenant is a role with access to one prefix, and the users that hold it.
//
// The role also records how far an operation has come, in marks (package rolemark), so a
// command that was killed continues when it runs again. The server checks permissions on
// the state that a write changes, so lowering the role's access stops a running tenant
// without losing an acknowledged write.
//
//	restore  restoring, read-only ─▶ write the difference ─▶ read-write
//	delete   deleting, no access  ─▶ delete keys, users and the role
//	move     source       leaving, read-only ─▶ moved, no access ──────────────▶ delete
//	         destination  arriving, no access, write ──────────▶ read-write
//
// Invariant: a command ends with the access that the tenant had before, except Resume on a
// disabled tenant.
// Invariant: during a move, at most one server lets the tenant write.
//
// # Limits
//
//   - A restore or move checks --quota-backend-bytes in advance, but not --max-request-bytes, and can exceed the
//     tenant's quota. Leases without keys are not copied.
//   - Raising the revision makes only the tenant's users list again, not root's watchers. With
//     --auto-compaction-mode=revision, it compacts every tenant's history.
//   - Until the next compaction, a reused prefix's history counts toward the new quota. With --force, the new tenant
//     can read it back to the creation of the oldest existing key.
//   - A user with several tenants' roles gets the largest quota in each prefix. A role made by hand needs create before
//     it is disabled, or its prefix is unknown.
package tenant

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/auth/rolemark"
)

var (
	// ErrNotFound: there is no tenant of this name.
	ErrNotFound = errors.New("no such tenant")
	// ErrNoPrefix: the role may be a tenant that was made by hand, and then disabled.
	ErrNoPrefix = errors.New("its prefix is unknown")
	// ErrHasKeys: the operation would replace, delete or hand over keys, and was not forced.
	ErrHasKeys = errors.New("nothing was changed")
)

// The marks that only this package reads.
const (
	markPrefix = "prefix" // so that the prefix is known while the role has no access to it
	markOrigin = "origin" // at the destination of a move, its ID, until the source is deleted
	markCopied = "copied" // at the source of a move, the revision that was copied
	markDue    = "due"    // the access that an unfinished command will give back, or dueNew

	dueNew = "new" // full access, which the tenant has never had

	// These are the states of a tenant. The value is the ID of a move, or noMove.
	leaving   = "leaving"
	moved     = "moved"
	arriving  = "arriving"
	restoring = "restoring"
	deleting  = "deleting"

	noMove = "yes"

	// These states have no mark.
	active   = "active"
	disabled = "disabled"
)

// states is in order of precedence.
var states = []string{deleting, moved, arriving, restoring, leaving}

// access is what a role may do with its prefix. markDue stores these numbers.
type access int

const (
	noAccess access = iota
	readOnly
	readWrite
)

// Tenant is a tenant as its role describes it.
type Tenant struct {
	Name   string
	Prefix string // ends with a slash
	Quota  int64  // in bytes; 0 means the server's default

	access access
	marks  map[string][]string
}

// parse returns the tenant that a role describes, or nil if it is another kind of role.
func parse(name string, permissions []*authpb.Permission) *Tenant {
	t := &Tenant{Name: name, Quota: rolemark.Number(permissions, rolemark.Quota), marks: map[string][]string{}}
	for _, p := range permissions {
		if mark, value, ok := rolemark.Parse(p); ok {
			t.marks[mark] = append(t.marks[mark], value)
			continue
		}
		if t.Prefix != "" || string(p.RangeEnd) != clientv3.GetPrefixRangeEnd(string(p.Key)) || p.PermType == authpb.Permission_WRITE {
			return nil
		}
		if t.Prefix, t.access = string(p.Key), readOnly; p.PermType == authpb.Permission_READWRITE {
			t.access = readWrite
		}
	}
	switch marked := t.mark(markPrefix); {
	case t.access == noAccess:
		t.Prefix = marked
	case t.access == readOnly && marked != t.Prefix: // a role for viewers
		return nil
	}
	if name == auth.Root || !strings.HasSuffix(t.Prefix, "/") {
		return nil
	}
	return t
}

func (t *Tenant) end() string { return clientv3.GetPrefixRangeEnd(t.Prefix) }

func (t *Tenant) mark(name string) string {
	if values := t.marks[name]; len(values) > 0 {
		return values[0]
	}
	return ""
}

// State returns "active", or the operation that is in progress or was interrupted.
func (t *Tenant) State() string {
	for _, state := range states {
		if t.mark(state) != "" {
			return state
		}
	}
	if t.access != readWrite {
		return disabled
	}
	return active
}

// isNew reports whether the tenant lacks access only because its creation is unfinished.
func (t *Tenant) isNew() bool { return t.access == noAccess && t.mark(markDue) == dueNew }

// due returns the access that the tenant has once no command restricts it.
func (t *Tenant) due() access {
	if n, err := strconv.Atoi(t.mark(markDue)); err == nil {
		return max(t.access, min(access(n), readWrite))
	}
	if t.isNew() || slices.Contains(states, t.State()) { // an older keelson records only the state
		return readWrite
	}
	return t.access
}

// allow returns an error with advice if the tenant is in a state other than these.
func (t *Tenant) allow(allowed ...string) error {
	state := t.State()
	if !slices.Contains(states, state) || slices.Contains(allowed, state) {
		return nil
	}
	command := "move"
	switch {
	case t.mark(moved) != "": // a move ends with a deletion
	case state == deleting:
		command = "delete"
	case t.mark(state) == noMove:
		command = "restore"
	}
	return fmt.Errorf("tenant %s is in the state %q: run the interrupted keelson tenant %s again first", t.Name, state, command)
}

// inRestore reports whether a restore is in progress or was interrupted.
func (t *Tenant) inRestore() bool {
	return t.State() == restoring || t.State() == arriving && t.mark(arriving) == noMove
}

// allowResume returns why the tenant, which has this many keys, must not become active, or nil.
func (t *Tenant) allowResume(keys int64, force bool) error {
	switch {
	case t.State() == moved && !force:
		return fmt.Errorf("tenant %s may already be writing to the destination of its move: "+
			"run the move again, or add --force if that server is lost", t.Name)
	case !t.inRestore():
		return t.allow(leaving, moved)
	case !force && (t.State() == restoring || keys > 0):
		return fmt.Errorf("tenant %s may be partly restored: "+
			"run the restore again, or add --force to continue with a mix of old and new keys", t.Name)
	}
	return nil
}

// restoresInPlace reports whether a restore overwrites the tenant, which has this many keys. Otherwise it arrives like a new one.
func (t *Tenant) restoresInPlace(keys int64) bool {
	return t.State() == restoring || keys > 0 && t.State() != arriving && !t.isNew()
}

// Server is a client with the role root.
type Server struct{ *clientv3.Client }

// String returns the server's address.
func (s Server) String() string { return strings.Join(s.Endpoints(), ",") }

// get returns a tenant. A role without permissions and users, or with only its first mark,
// counts as missing: a create that was killed leaves one.
func (s Server) get(ctx context.Context, name string) (*Tenant, error) {
	role, err := s.RoleGet(ctx, name)
	if err == nil && len(role.Perm) == 0 && name != auth.Root {
		var holders map[string][]string
		if holders, err = s.users(ctx, name); len(holders) > 0 {
			return nil, fmt.Errorf("the role %s at %s has users but no permissions, so %w: if it is a disabled tenant, "+
				"grant its permission again, or run keelson tenant create with --prefix and --force", name, s, ErrNoPrefix)
		}
	}
	switch {
	case errors.Is(err, rpctypes.ErrRoleNotFound), err == nil && len(role.Perm) == 0,
		err == nil && len(role.Perm) == 1 && string(role.Perm[0].Key) == rolemark.Key(markDue, dueNew):
		return nil, fmt.Errorf("%s at %s: %w", name, s, ErrNotFound)
	case err != nil:
		return nil, err
	}
	if t := parse(name, role.Perm); t != nil {
		return t, nil
	}
	return nil, fmt.Errorf("the role %s at %s is not a tenant: a tenant's role has read and write access to one prefix that ends with a slash", name, s)
}

// Disabled reports whether the tenant exists, and an administrator has lowered its access.
func (s Server) Disabled(ctx context.Context, name string) bool {
	t, err := s.get(ctx, name)
	return err == nil && t.due() != readWrite
}

// Keys returns the number of a tenant's keys.
func (s Server) Keys(ctx context.Context, t *Tenant) (int64, error) {
	resp, err := s.Get(ctx, t.Prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		return 0, err
	}
	return resp.Count, nil
}

// setMark gives a mark this value, or removes it if value is empty.
func (s Server) setMark(ctx context.Context, t *Tenant, name, value string) error {
	old := t.marks[name]
	if value != "" && !slices.Contains(old, value) {
		if _, err := s.RoleGrantPermission(ctx, t.Name, rolemark.Key(name, value), "", clientv3.PermissionType(clientv3.PermRead)); err != nil {
			return err
		}
	}
	for _, was := range old {
		if was == value {
			continue
		}
		if _, err := s.RoleRevokePermission(ctx, t.Name, rolemark.Key(name, was), ""); err != nil {
			return err
		}
	}
	if delete(t.marks, name); value != "" {
		t.marks[name] = []string{value}
	}
	return nil
}

// setAccess changes the role's access to its prefix in one step. Open watches continue
// unless the new access is noAccess.
func (s Server) setAccess(ctx context.Context, t *Tenant, to access) (err error) {
	if t.access == to {
		return nil
	}
	if err := s.setMark(ctx, t, markPrefix, t.Prefix); err != nil {
		return err
	}
	switch to {
	case noAccess:
		_, err = s.RoleRevokePermission(ctx, t.Name, t.Prefix, t.end())
	case readOnly:
		_, err = s.RoleGrantPermission(ctx, t.Name, t.Prefix, t.end(), clientv3.PermissionType(clientv3.PermRead))
	case readWrite:
		_, err = s.RoleGrantPermission(ctx, t.Name, t.Prefix, t.end(), clientv3.PermissionType(clientv3.PermReadWrite))
	}
	if err == nil {
		t.access = to
	}
	return err
}

func (s Server) setDue(ctx context.Context, t *Tenant, to access) error {
	return s.setMark(ctx, t, markDue, strconv.Itoa(int(to)))
}

// enter records the access and a state, and then lowers the access.
func (l *locked) enter(ctx context.Context, t *Tenant, state, id string, to access) error {
	if err := l.do(ctx); err != nil {
		return err
	}
	if !t.isNew() {
		if err := l.setDue(ctx, t, t.due()); err != nil {
			return err
		}
	}
	if err := l.setMark(ctx, t, state, id); err != nil {
		return err
	}
	return l.setAccess(ctx, t, min(to, t.access))
}

// activate removes all states, and then gives the access that is due. In the other order, a
// command that runs again would overwrite the tenant's new writes.
func (l *locked) activate(ctx context.Context, t *Tenant) error {
	if err := l.do(ctx); err != nil {
		return err
	}
	to := t.due()
	for _, state := range slices.Backward(states) {
		if err := l.setMark(ctx, t, state, ""); err != nil {
			return err
		}
	}
	if err := l.setAccess(ctx, t, to); err != nil {
		return err
	}
	return l.setMark(ctx, t, markDue, "")
}
