package transfer

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/auth/rolemark"
	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/cli/copying"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/snapshot"
	"github.com/keelson-io/keelson/internal/snapshot/mvcc"
)

// digest is the hash of a value.
type digest [16]byte

// keyVersion is the newest version of a key.
type keyVersion struct {
	create, mod, version, lease int64
	size                        int
	value                       digest
}

// contents is what verify compares of a source.
type contents struct {
	state    mvcc.State
	keys     map[string]keyVersion
	versions int64     // including tombstones
	history  [4]uint64 // hash of all versions; their order within a revision does not matter
	bytes    int64
}

func newContents(state mvcc.State) *contents {
	return &contents{state: state, keys: make(map[string]keyVersion)}
}

// readContents reads a source to its end. It keeps only the hashes of values.
func readContents(ctx context.Context, src snapshot.Source, report func(snapshot.Progress)) (*contents, error) {
	c := newContents(src.State())
	err := src.Records(ctx, func(r *eventlog.Record) error {
		c.add(r)
		if c.versions%1000 == 0 {
			report(snapshot.Progress{Records: c.versions, Bytes: c.bytes})
			return context.Cause(ctx)
		}
		return nil
	})
	return c, err
}

func (c *contents) add(r *eventlog.Record) {
	sum := sha256.Sum256(r.Value)
	h := keyVersion{r.CreateRevision, r.Revision.Main, r.Version, r.Lease, len(r.Value), digest(sum[:])}
	if r.Kind == eventlog.KindDelete {
		delete(c.keys, string(r.Key))
	} else {
		c.keys[string(r.Key)] = h
	}
	c.versions++
	c.bytes += int64(len(r.Key) + len(r.Value))
	text := fmt.Appendf(nil, "%d %d %d %d %d %x %s", r.Kind, h.create, h.mod, h.version, h.lease, h.value, r.Key)
	sum = sha256.Sum256(text)
	for i := range c.history {
		c.history[i] += binary.LittleEndian.Uint64(sum[8*i:])
	}
}

// String returns a summary with counts.
func (c *contents) String() string {
	return fmt.Sprintf("revision %d, compacted %d: %d keys, %d versions, %d leases%s, %s",
		c.state.Revision, c.state.Compacted, len(c.keys), c.versions, len(c.state.Leases), copying.AccountsOf(c.state), printable.Bytes(c.bytes))
}

// compareContents calls differ for each difference, in the order of keys. Without
// revisions, it compares only keys, values and leases.
func compareContents(a, b *contents, revisions bool, differ func(string)) {
	number := func(what string, a, b int64) {
		if a != b {
			differ(fmt.Sprintf("%s: %d, %d", what, a, b))
		}
	}
	if revisions {
		number("revision", a.state.Revision, b.state.Revision)
		number("compact revision", a.state.Compacted, b.state.Compacted)
	}
	compareLeases(a.state.Leases, b.state.Leases, differ)
	compareAuth(&a.state.Auth, &b.state.Auth, revisions, differ)
	keys := 0
	count := func(text string) { keys++; differ(text) }
	all := maps.Clone(a.keys)
	maps.Copy(all, b.keys)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		x, inA := a.keys[key]
		y, inB := b.keys[key]
		switch {
		case !inB:
			count(fmt.Sprintf("%q: only in the first", key))
		case !inA:
			count(fmt.Sprintf("%q: only in the second", key))
		default:
			if text := x.differs(y, revisions); text != "" {
				count(fmt.Sprintf("%q: %s", key, text))
			}
		}
	}
	if revisions && keys == 0 && (a.versions != b.versions || a.history != b.history) {
		differ(fmt.Sprintf("the history of the keys: %d versions, %d, and not the same ones", a.versions, b.versions))
	}
}

// differs describes the differences; "" if there are none.
func (h keyVersion) differs(other keyVersion, revisions bool) string {
	var texts []string
	number := func(what string, a, b int64) {
		if a != b {
			texts = append(texts, fmt.Sprintf("%s %d, %d", what, a, b))
		}
	}
	if h.value != other.value {
		texts = append(texts, fmt.Sprintf("value (%d, %d bytes)", h.size, other.size))
	}
	if h.lease != other.lease {
		texts = append(texts, fmt.Sprintf("lease %x, %x", h.lease, other.lease))
	}
	if revisions {
		number("create revision", h.create, other.create)
		number("mod revision", h.mod, other.mod)
		number("version", h.version, other.version)
	}
	return strings.Join(texts, "; ")
}

// compareAuth compares users with their password hashes, roles, and whether
// authentication is enabled.
func compareAuth(a, b *auth.State, revisions bool, differ func(string)) {
	if revisions && a.Revision() != b.Revision() {
		differ(fmt.Sprintf("auth revision: %d, %d", a.Revision(), b.Revision()))
	}
	if a.Enabled() != b.Enabled() {
		differ(fmt.Sprintf("authentication is on: %v, %v", a.Enabled(), b.Enabled()))
	}
	users, roles := a.Messages()
	otherUsers, otherRoles := b.Messages()
	if !revisions {
		rolemark.DropRevisions(roles)
		rolemark.DropRevisions(otherRoles)
	}
	compareNamed("user", users, otherUsers, differ)
	compareNamed("role", roles, otherRoles, differ)
}

func compareNamed[M interface {
	proto.Message
	GetName() []byte
}](what string, a, b []M, differ func(string)) {
	both := make(map[string][2]proto.Message)
	for _, m := range a {
		both[string(m.GetName())] = [2]proto.Message{m, nil}
	}
	for _, m := range b {
		both[string(m.GetName())] = [2]proto.Message{both[string(m.GetName())][0], m}
	}
	for _, name := range slices.Sorted(maps.Keys(both)) {
		switch x, y := both[name][0], both[name][1]; {
		case y == nil:
			differ(fmt.Sprintf("%s %q: only in the first", what, name))
		case x == nil:
			differ(fmt.Sprintf("%s %q: only in the second", what, name))
		case !proto.Equal(x, y):
			differ(fmt.Sprintf("%s %q: not the same", what, name))
		}
	}
}

func compareLeases(a, b []mvcc.Lease, differ func(string)) {
	ttls := func(leases []mvcc.Lease) map[int64]int64 {
		m := make(map[int64]int64)
		for _, l := range leases {
			m[l.ID] = l.TTL
		}
		return m
	}
	x, y := ttls(a), ttls(b)
	all := maps.Clone(x)
	maps.Copy(all, y)
	for _, id := range slices.Sorted(maps.Keys(all)) {
		_, inA := x[id]
		_, inB := y[id]
		switch {
		case !inB:
			differ(fmt.Sprintf("lease %x: only in the first", id))
		case !inA:
			differ(fmt.Sprintf("lease %x: only in the second", id))
		case x[id] != y[id]:
			differ(fmt.Sprintf("lease %x: TTL %d, %d", id, x[id], y[id]))
		}
	}
}
