package archive

import (
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/pack"
	codec "github.com/keelson-io/keelson/internal/history/segment"
	"github.com/keelson-io/keelson/internal/kube/kubemeta"
)

// IsNoise reports whether versions of a key are left out unless Options.Events is set, whatever their values.
func IsNoise(key []byte) bool { return kubemeta.IsHeartbeat(key, nil, false) }

// noise counts the heartbeats that one Save leaves out.
type noise struct {
	shared  bool
	counted int64 // another server has counted what this compaction frees

	describer pack.Describer
	tallies   pack.Tallies
	keys      map[string]bool // whose last put was a heartbeat; a tombstone has no value to show that
}

func (a *Archive) newNoise(c contents) *noise {
	n := &noise{shared: a.opt.Shared, tallies: make(pack.Tallies), keys: make(map[string]bool)}
	for _, s := range c.segments {
		if n.shared && s.number <= c.finished() {
			n.counted = s.through
		}
	}
	return n
}

// has reports whether a record is left out. Records must come in order.
func (n *noise) has(r *eventlog.Record) bool {
	switch {
	case !kubemeta.MayBeHeartbeat(r.Key):
		return false
	case IsNoise(r.Key):
		return true
	case r.Kind == eventlog.KindPut:
		n.keys[string(r.Key)] = kubemeta.IsHeartbeat(r.Key, r.Value, r.Lease != 0)
	}
	return n.keys[string(r.Key)]
}

// repeats reports whether another server has saved what may be a heartbeat. It releases the lock before it deletes tombstones.
func (n *noise) repeats(r *eventlog.Record) bool {
	return r.Kind == eventlog.KindDelete && r.Revision.Main < n.counted && kubemeta.MayBeHeartbeat(r.Key)
}

// count counts a record. In a shared database it adds a receipt to payload, since the other
// servers see only the key, and would take the missing record for a gap.
func (n *noise) count(payload []byte, r *eventlog.Record) []byte {
	n.tallies.Count(string(r.Key), new(n.describer.Describe(r)))
	if !n.shared {
		return payload
	}
	receipt := pack.Tallies(nil).Record()
	receipt.Seq = r.Seq
	return codec.Append(payload, receipt)
}
