package purger

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/purge/ledger"
)

// exchangeTimeout limits the wait for another node, and for this server's ledger.
const exchangeTimeout = 3 * time.Second

// noteErased adds to the known progress of the nodes, and returns all of it.
func (p *Purger) noteErased(heard map[string]int64) map[string]int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, revision := range heard {
		if revision > p.erased[id] {
			p.erased[id] = revision
			p.signal() // to save it
		}
	}
	return maps.Clone(p.erased)
}

// catchUp prepares the first call of work. A node can judge no purge before it has its cluster's data.
func (p *Purger) catchUp(ctx context.Context) (err error) {
	if p.server.Node != nil {
		if err := p.store.Fence(ctx); err != nil {
			return err
		}
		p.base, _ = p.store.Revision()
	}
	if p.name, err = p.data.Name(ctx); err != nil {
		return err
	}
	place := p.server.Place
	p.local, p.lost = ledger.Local{Dir: place.Directory(), Blobs: place.History()}, p.server.known
	_ = p.loadLocal(ctx) // reapply tries again
	close(p.started)
	return nil
}

// loadLocal reads the ledger beside the data.
func (p *Purger) loadLocal(ctx context.Context) error {
	if p.loaded {
		return nil
	}
	s, err := p.local.Load(ctx)
	if err != nil {
		return err
	}
	if s.Data != p.name { // an import or an earlier release has replaced the data
		older := slices.DeleteFunc(s.InForce, func(old purge.Purge) bool { return !p.predates(ctx, old.Time) })
		s = purge.State{Lost: append(s.Lost, older...), Foreign: s.Foreign}
	}
	p.learn(s)
	p.loaded = true
	return nil
}

// learn takes the purges that have been in force in this data. Those that still fit it need no key.
func (p *Purger) learn(s purge.State) {
	p.ledger.Reject(s.Foreign)
	p.ledger.Offer(s.InForce...)
	p.lost = slices.Concat(p.lost, s.InForce, s.Lost).Except(p.ledger.Foreign())
	p.noteErased(s.Erased)
}

// predates reports whether the data may be from before a time. Versions from a snapshot have no time, so they may.
func (p *Purger) predates(ctx context.Context, at time.Time) bool {
	if p.oldest == nil {
		revision, written, err := p.store.Oldest(ctx)
		if err != nil {
			return true
		}
		if revision == 0 {
			return false
		}
		p.oldest = &written
	}
	return p.oldest.Unix() < at.Unix()
}

// exchange returns the states of the other nodes that answer, and whether they and this one are a majority.
func (p *Purger) exchange(ctx context.Context) (states []purge.State, majority bool) {
	if p.server.Node == nil {
		return nil, true
	}
	ctx, cancel := context.WithTimeout(health.AsNode(ctx), exchangeTimeout)
	defer cancel()
	members := p.server.Node.Members()
	answers := make(chan purge.State, len(members))
	var asking sync.WaitGroup
	for _, m := range members {
		if m.ID == p.server.MemberID {
			continue
		}
		if conn := p.server.Node.ControlConn(m.ID); conn != nil {
			asking.Go(func() {
				if s, err := ledger.Exchange(ctx, conn, p.noteErased(nil)); err == nil {
					answers <- s
				}
			})
		}
	}
	asking.Wait()
	close(answers)
	for s := range answers {
		states = append(states, s)
	}
	return states, 2*(len(states)+1) > len(members)
}

// askNodes learns of the purges whose keys were deleted while this node was away.
func (p *Purger) askNodes(ctx context.Context) error {
	if p.informed {
		return nil
	}
	states, majority := p.exchange(ctx)
	for _, s := range states {
		p.learn(s)
	}
	p.informed = majority
	if !majority {
		return errors.New("most nodes have not answered")
	}
	return nil
}

// announce lets the other nodes vouch for this one while it is stopped.
func (p *Purger) announce(ctx context.Context) {
	if p.server.Node != nil {
		p.noteErased(map[string]int64{health.FormatID(p.server.MemberID): p.state.Done})
		p.exchange(ctx) // a node that misses it asks at its start
	}
}

// reapply gathers the store's purges from all places that keep them, and renews those that the data lacks. It does not
// matter how they were lost: by a restore, a rollback, a repair or a failover.
func (p *Purger) reapply(ctx context.Context) error {
	loadErr := p.loadLocal(ctx)
	askErr := p.askNodes(ctx)
	have, err := p.store.Purges(ctx)
	if err != nil {
		return err
	}
	found, findErr := p.server.Backups.FindPurges(ctx, p.name, have, func(at time.Time) bool { return p.predates(ctx, at) })
	p.lost = slices.Concat(p.lost, found).Without(have)
	for len(p.lost) > 0 && err == nil && p.store.Position() > 0 { // data without writes must stay so, for --restore-if-empty
		err = p.renew(ctx, p.lost[0])
		if err == nil {
			p.lost = p.lost[1:]
		}
	}
	switch {
	case errors.Is(findErr, ledger.ErrUnreadable): // trying again does not help
		p.state.Lost, findErr = oneLine(findErr), nil
	case !errors.Is(err, purge.ErrOvertaken):
		p.state.Lost = oneLine(err)
	}
	return errors.Join(loadErr, askErr, findErr, err)
}

// renew records a purge again, unless this server has only lagged behind.
func (p *Purger) renew(ctx context.Context, lost purge.Purge) error {
	if err := p.store.Fence(ctx); err != nil {
		return err
	}
	revision, _ := p.store.Revision()
	have, err := p.store.Purges(ctx)
	if err != nil || len(purge.List{lost}.Without(have)) == 0 {
		return err
	}
	kv := p.server.kv
	current, err := kv.Current(ctx, &lost)
	if err != nil {
		return err
	}
	lost.Limit(p.base)
	revived := lost.Renew(current, purge.List{lost}.Covers)
	if err := kv.Record(ctx, &lost, revision); err != nil {
		return err
	}
	p.server.Log.WithFields(logrus.Fields{"first-key": lost.Ranges[0].From, "current-again": len(revived)}).
		Warn("the data had lost a purge, which applies again; keelson status names the objects whose purged values are current again")
	return p.store.Fence(ctx) // so that the ledger has it before it leaves the lost ones
}

// save keeps the purges in memory, beside the data and beside the backups. It writes only what has changed.
func (p *Purger) save(ctx context.Context, purges purge.List) (err error) {
	p.server.known = slices.Concat(purges, p.lost)
	s := purge.State{Data: p.name, InForce: purges, Lost: p.lost, Foreign: p.ledger.Foreign(), Erased: p.noteErased(nil)}
	switch {
	case s.IsEmpty():
	case p.loaded:
		err = p.local.Save(ctx, s)
	default:
		err = errors.New("the records beside the data cannot be read")
	}
	return errors.Join(err, p.server.Backups.KeepPurges(ctx, p.name, purges))
}
