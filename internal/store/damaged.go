package store

import (
	"context"
	"iter"
	"slices"
	"sync"

	"github.com/keelson-io/keelson/internal/eventlog"
)

// damagedSet has the records whose values were found damaged, until a compaction frees them.
type damagedSet struct {
	mu   sync.Mutex
	seqs map[int64]bool
}

func (d *damagedSet) add(seq int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.seqs == nil {
		d.seqs = make(map[int64]bool)
	}
	d.seqs[seq] = true
}

func (d *damagedSet) hasAny(seqs []int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.ContainsFunc(seqs, func(seq int64) bool { return d.seqs[seq] })
}

func (d *damagedSet) drop(seqs []int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, seq := range seqs {
		delete(d.seqs, seq)
	}
}

// noteDamage finds a damaged record among seqs, whose read has failed, by bisection.
func (v *values) noteDamage(ctx context.Context, seqs []int64) {
	if v.damaged.hasAny(seqs) {
		return
	}
	for len(seqs) > 1 {
		half := len(seqs) / 2
		switch _, err := v.log.Values(ctx, seqs[:half], nil); {
		case err == nil:
			seqs = seqs[half:]
		case isDamage(err):
			seqs = seqs[:half]
		default:
			return // the next failed read tries again
		}
	}
	v.damaged.add(seqs[0])
}

// noteFailedScan finds the record that made a scan fail with err. unread are the seqs that the
// scan has not delivered, so the record is among the first ScanBytes of them.
func (v *values) noteFailedScan(ctx context.Context, err error, unread iter.Seq[int64]) {
	if !isDamage(err) {
		return
	}
	read := 0
	for seq := range unread {
		value, err := v.log.Values(ctx, []int64{seq}, nil)
		if isDamage(err) {
			v.damaged.add(seq)
		}
		if err != nil {
			return
		}
		if read += len(value[0]); read > 2*eventlog.ScanBytes {
			return
		}
	}
}

// DamagedValues returns how many damaged values reads have found since Open, less those that
// were compacted. The log may have more.
func (s *Store) DamagedValues() int {
	d := &s.values.damaged
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.seqs)
}
