package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/history/pack"
)

// Offer lists the history of a node for another node of its cluster. It is sent as JSON.
type Offer struct {
	Oldest int64            `json:"oldest"` // the compact revision including the history
	Blobs  map[string]int64 `json:"blobs"`  // sizes by name
}

// lackFormat names a note that the store's history begins at this revision, and this node's begins later.
const lackFormat = "lacks-%x"

func parseLack(name string) (revision int64, ok bool) {
	_, err := fmt.Sscanf(name, lackFormat, &revision)
	return revision, err == nil && fmt.Sprintf(lackFormat, revision) == name
}

// lackNames returns the names of the notes from a revision on.
func (c contents) lackNames(from int64) (names []string) {
	for _, revision := range c.lacks {
		if revision >= from {
			names = append(names, fmt.Sprintf(lackFormat, revision))
		}
	}
	return names
}

// wantsBefore returns the revision at which a chain begins, or 0 if older versions would not be kept anyway.
func (a *Archive) wantsBefore(c contents, chain []segment) int64 {
	retention := a.limits(c).retention
	if len(chain) == 0 || a.loss != (loss{}) || a.now().Sub(a.began(chain[0])) >= retention-retention/periods {
		return 0
	}
	return chain[0].after
}

// Restarts changes whenever the history may have become shorter than that of other nodes.
func (a *Archive) Restarts() int64 { return a.visible.Load().restarts + a.damaged.Load() }

// Offer returns what other nodes can copy, for data with this compact revision.
func (a *Archive) Offer(ctx context.Context, compacted int64) (Offer, error) {
	v, err := a.View(ctx, compacted)
	if err != nil {
		return Offer{}, err
	}
	c, err := read(ctx, a.blobs)
	offer := Offer{Oldest: v.oldest, Blobs: make(map[string]int64)}
	for _, s := range c.complete(v.segments) {
		offer.Blobs[s.name()] = s.bytes
	}
	for _, name := range c.markNames() {
		offer.Blobs[name] = 0
	}
	return offer, err
}

// ReadOffered returns a part of a segment. After a merge, the error is ErrDropped.
func (a *Archive) ReadOffered(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	s, ok := parseSegment(name, offset+length)
	if !ok || min(offset, length, s.bytes) < 0 {
		return nil, ErrDropped
	}
	r := (&View{blobs: a.blobs}).newReader(ctx)
	return r.slice(s, offset, length)
}

// Wants reports whether an offer has versions that this history lacks. It records how far back the
// store's history goes, so that Stats reports the lack even if the other node is lost.
func (a *Archive) Wants(ctx context.Context, offer Offer) (bool, error) {
	a.mu.Lock()
	defer a.unlock()
	c, err := a.look(ctx)
	if err != nil {
		return false, err
	}
	own := a.wantsBefore(c, a.readable(c.segments))
	oldest := slices.Min(append(parseContents(offer.Blobs).lacks, offer.Oldest))
	if oldest < slices.Min(append(c.lacks, own)) {
		c.lacks = append(c.lacks, oldest)
		err = a.blobs.Put(ctx, fmt.Sprintf(lackFormat, oldest), []byte("\n"))
		a.setStats(c, c.segments)
	}
	return offer.Oldest < own, err
}

var errOutOfStep = errors.New("the two nodes have not finished the same compaction yet")

// Backfill copies the offered segments that precede this history, the newest first. Compactions
// continue meanwhile. After an error, a call with a new offer continues the work.
func (a *Archive) Backfill(ctx context.Context, offer Offer, fetch func(name string, size int64) ([]byte, error)) error {
	c, err := read(ctx, a.blobs)
	if err != nil {
		return err
	}
	own, offered := a.readable(c.segments), parseContents(offer.Blobs)
	missing, err := preceding(own, offered.segments)
	if err != nil {
		return err
	}
	number, err := a.freeNumbers(ctx, own[0], int64(len(missing)))
	if err != nil {
		return err
	}
	for _, s := range slices.Backward(missing) {
		data, err := fetch(s.name(), s.bytes)
		if err != nil {
			return err
		}
		received := View{segments: []segment{s}, unsaved: []unsaved{{segment: s, data: data}}, compacted: math.MaxInt64}
		if err := received.Records(ctx, func(*eventlog.Record) error { return nil }); err != nil {
			return err
		}
		number--
		s.after = min(s.after, own[0].after)
		kept, err := a.receive(ctx, s, number, data, offered.gapsOf(offered.segments))
		if err != nil {
			return err
		}
		if !kept {
			break
		}
	}
	return a.finishBackfill(ctx, offer.Oldest, offered)
}

// freeNumbers makes count numbers available before the chain that begins with first, and returns its first number.
// If necessary, it moves the chain to higher numbers. An interruption leaves a shorter chain, which Backfill completes.
func (a *Archive) freeNumbers(ctx context.Context, first segment, count int64) (int64, error) {
	a.mu.Lock()
	defer a.unlock()
	c, err := a.look(ctx)
	own, taken := a.readable(c.segments), a.damaged.Load()
	if err != nil || len(own) == 0 || own[0].firstNumber() != first.firstNumber() {
		return 0, cmp.Or(err, errOutOfStep)
	}
	if before := len(c.segments) - len(own); before > 0 {
		taken = max(taken, c.segments[before-1].number)
	}
	if first.firstNumber()-count > taken+1 {
		return first.firstNumber(), nil
	}
	if len(a.unsaved) > 0 || a.finished != c.newest().number {
		return 0, errOutOfStep
	}
	number := a.last.number + spareNumbers
	for _, s := range slices.Backward(own) {
		number--
		data, err := a.blobs.Get(ctx, s.name())
		if err == nil {
			err = prepend(ctx, a.blobs, s, number, inMemory(nil, data), c.gapsOf(own))
		}
		if err == nil {
			a.finished = max(a.finished, number)
			err = a.blobs.Delete(ctx, s.name())
		}
		if err != nil {
			a.restarts++
			return 0, err
		}
	}
	a.maintain(ctx)
	return number, nil
}

// preceding returns the offered segments that may have versions from before a chain. Nodes cut their
// segments differently, so the last ones may repeat versions of the chain.
func preceding(chain, offered []segment) ([]segment, error) {
	if len(chain) == 0 {
		return nil, errOutOfStep
	}
	n := 0
	for n < len(offered) && (offered[n].after <= chain[0].after || n > 0 && offered[n].through <= offered[n-1].through) {
		n++
	}
	if n == 0 || offered[n-1].through < chain[0].after || offered[n-1].through > chain[len(chain)-1].through {
		return nil, errOutOfStep
	}
	return offered[:n], nil
}

// receive puts a segment before the chain. It does not if the chain has lost its start to its limits meanwhile.
func (a *Archive) receive(ctx context.Context, s segment, number int64, data []byte, gaps []pack.Gap) (kept bool, err error) {
	a.mu.Lock()
	defer a.unlock()
	c, err := a.look(ctx)
	own := a.readable(c.segments)
	if err != nil || len(own) == 0 || own[0].firstNumber() != number+1 {
		return false, err
	}
	superseded := slices.DeleteFunc(slices.Concat(c.replaced, c.segments), func(old segment) bool { return old.number > number || old.through < s.after })
	if err := remove(ctx, a.blobs, superseded, nil); err != nil { // they are from before a break
		return false, err
	}
	if err := prepend(ctx, a.blobs, s, number, inMemory(nil, data), gaps); err != nil {
		return false, err
	}
	err = a.scrub(ctx) // the other node may not have finished a purge
	a.maintain(ctx)
	return true, err
}

// finishBackfill notes that this history now lacks only what the offered one lacks.
func (a *Archive) finishBackfill(ctx context.Context, oldest int64, offered contents) error {
	a.mu.Lock()
	defer a.unlock()
	c, err := a.look(ctx)
	if err != nil {
		return err
	}
	for _, l := range offered.losses {
		if l.until > a.loss.until {
			a.loss = l
		}
	}
	err = remove(ctx, a.blobs, nil, nil, c.lackNames(oldest)...)
	a.maintain(ctx)
	return err
}
