package health

import (
	"context"
	"fmt"
)

// The instances of a shared database compare their keys at one revision, as the nodes of a cluster do. Each publishes a digest
// with its facts, and the reporting instance computes its own digest at that revision. They raise no alarm: CORRUPT would
// block the deletions that repair the data.

// Digest identifies the keys that an instance serves at a revision.
type Digest struct {
	Epoch    int64  `json:"epoch"`
	Revision int64  `json:"revision"`
	Keys     int64  `json:"keys"`
	Sum      uint64 `json:"sum,string"`
}

// Difference says that an instance has other keys than the one that has compared them.
type Difference struct {
	From      string `json:"from"` // the ID of that one
	Revision  int64  `json:"revision"`
	ExtraKeys int64  `json:"extra_keys"` // negative if it has fewer
}

// difference returns nil unless the digests prove that the keys differ. Either may be nil.
func difference(self string, own, other *Digest) *Difference {
	if own == nil || other == nil || own.Epoch != other.Epoch || own.Revision != other.Revision || *own == *other {
		return nil
	}
	return &Difference{From: self, Revision: own.Revision, ExtraKeys: other.Keys - own.Keys}
}

// compare replaces the digest of another instance with the result of the comparison.
func (p *Reporter) compare(ctx context.Context, self, other *Node) {
	if other.Digest != nil {
		other.Differs = difference(self.ID, p.Digest(ctx, other.Digest.Revision), other.Digest)
		other.Digest = nil
	}
}

func (r *Report) judgeDifference(n *Node) {
	d := n.Differs
	if d == nil || r.Node(d.From) == nil {
		return
	}
	more, fewer, extra := n.Label(), r.Node(d.From).Label(), d.ExtraKeys
	if extra < 0 {
		more, fewer, extra = fewer, more, -extra
	}
	text := fmt.Sprintf("%s and %s disagree about the data at revision %d", more, fewer, d.Revision)
	if extra > 0 {
		text += fmt.Sprintf(": %s has %s more, probably deleted keys that have come back", more, plural(int(extra), "key"))
	}
	// The problem names no node, so that each of the two exports it.
	r.add(CodeCorrupt, nil, text+".", "Do not restart any server yet: the one that has run longest is right, and a restart loses "+
		"its view of the data. First save its list of keys, as docs/returned-keys.md describes.")
}
