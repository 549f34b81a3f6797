package store

import (
	"runtime"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// Pairs are the key-value pairs of an answer, as the index and the value cache hold
// them. Messages are made from them one by one, so that a large answer takes little
// memory besides its keys and values. Pairs do not change.
type Pairs struct {
	rangeResult
	values [][]byte       // nil if only keys are wanted
	loan   *eventlog.Loan // the memory of values that are not cached; may be nil
}

// Release lets other answers use the memory of p. Nobody may use p or its values
// afterwards. Without Release, the garbage collector frees that memory.
func (p *Pairs) Release() { p.loan.Return() }

// Len returns the number of pairs.
func (p *Pairs) Len() int { return len(p.hits) }

// Get sets kv to pair i. The key and the value are shared and read-only.
func (p *Pairs) Get(i int, kv *mvccpb.KeyValue) {
	if i%warmPairs == 0 {
		p.warm(i)
	}
	p.kv(i, kv)
	kv.Value = nil
	if p.values != nil {
		kv.Value = p.values[i]
	}
}

// warmPairs is how many pairs warm touches: about as many as one part of a response holds.
const warmPairs = 32

// warm touches the next pairs, which are scattered in memory, so that the CPU loads them in
// parallel. Get alone would stall on each cache miss in turn.
func (p *Pairs) warm(i int) {
	sum := 0
	next := p.hits[i:min(i+warmPairs, len(p.hits))]
	for _, h := range next {
		sum += len(h.entry.key) + int(h.version.lease)
	}
	for _, h := range next {
		if key := h.entry.key; key != "" {
			sum += int(key[0]) + int(key[len(key)-1])
		}
	}
	runtime.KeepAlive(&sum)
}

// Messages returns all pairs as messages.
func (p *Pairs) Messages() []*mvccpb.KeyValue {
	kvs := make([]mvccpb.KeyValue, p.Len())
	all := make([]*mvccpb.KeyValue, p.Len())
	for i := range kvs {
		p.Get(i, &kvs[i])
		all[i] = &kvs[i]
	}
	return all
}
