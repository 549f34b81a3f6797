package hostselect

import (
	"bytes"
	"context"
	"time"
)

// relation says how a host's log relates to a batch, usually the head of another host.
type relation int

const (
	behind   relation = iota // the log ends before the batch's position
	diverged                 // it has another batch there
	same                     // it ends with the batch
	ahead                    // it continues the batch
	unknown                  // it is longer, and has compacted that position
)

// includes reports whether the log passes through the batch. A compacted one counts as present.
func (r relation) includes() bool { return r == same || r == ahead || r == unknown }

// relate compares h's log with the batch id at position.
func (h *host) relate(ctx context.Context, position int64, id []byte) (relation, error) {
	switch {
	case h.head.Position < position:
		return behind, nil
	case h.head.Position == position && bytes.Equal(h.head.Batch, id):
		return same, nil
	case h.head.Position == position:
		return diverged, nil
	}
	switch stored, err := h.BatchAt(ctx, position); {
	case err != nil:
		return behind, err
	case bytes.HasPrefix(stored, id):
		return ahead, nil
	case len(stored) == 0:
		return unknown, nil
	}
	return diverged, nil
}

// question asks how host relates to other or, if that is nil, how many instances have reported to host within term.
type question struct {
	host, other *host
	term        time.Duration
}

type answer struct {
	log       relation
	contains  bool // host has all data of other, including its epoch and guard
	instances int
}

// facts has the observations that cost further queries. A rule that reads a missing one gets
// the zero answer, and its result is void.
type facts struct {
	answers map[question]answer
	missing []question
}

func (f *facts) get(q question) answer {
	a, ok := f.answers[q]
	if !ok {
		f.missing = append(f.missing, q)
	}
	return a
}

func (f *facts) relation(h, other *host) relation { return f.get(question{host: h, other: other}).log }

func (f *facts) contains(h, other *host) bool {
	return h == other || f.get(question{host: h, other: other}).contains
}

func (f *facts) instances(h *host, term time.Duration) int {
	return f.get(question{host: h, term: term}).instances
}

// evaluate runs a pure rule, and observes the first fact that it misses, until it misses none.
// So a host that the rule does not depend on can neither delay nor fail it.
func evaluate[T any](ctx context.Context, rule func(*facts) T) (result T, err error) {
	answers := make(map[question]answer)
	var o observer
	for err == nil {
		f := facts{answers: answers}
		if result := rule(&f); len(f.missing) == 0 {
			return result, nil
		}
		answers[f.missing[0]], err = o.observe(ctx, f.missing[0])
	}
	return result, err
}

// observer answers questions.
type observer struct {
	freshest *host // the host whose head was read last
}

func (o *observer) observe(ctx context.Context, q question) (a answer, err error) {
	h := q.host
	if q.other == nil {
		a.instances, err = h.Instances(ctx, q.term)
		return a, err
	}
	// With concurrent writes, a host that was read earlier than the other only seems to be behind.
	if h != o.freshest {
		head, err := h.Head(ctx)
		if err != nil {
			return a, err
		}
		h.head, o.freshest = head, h
	}
	own, other := h.head, q.other.head
	a.log, err = h.relate(ctx, other.Position, other.Batch)
	a.contains = own.Epoch > other.Epoch || own.Epoch == other.Epoch && own.Guard >= other.Guard && a.log.includes()
	return a, err
}
