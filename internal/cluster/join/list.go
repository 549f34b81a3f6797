package join

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/cluster/roster"
)

// readList compares the addresses of --new with the members in view. Without that flag, they say nothing about the cluster.
func (p *Plan) readList(ctx context.Context, view clusterspec.View) roster.Listing {
	if !p.New {
		return roster.Listing{}
	}
	urls := []string{p.OwnURL}
	for _, url := range p.PeerURLs {
		urls = append(urls, url)
		for _, ip := range p.network.resolve(ctx, url) {
			urls = append(urls, withHost(url, ip))
		}
	}
	up := append(slices.Clip(view.Up), view.Own.ID) // this node serves by the time that it matters
	return p.roster.Compare(view.Members, up, slices.Concat(urls, p.Own.PeerURLs), len(p.PeerURLs))
}

func outdated(unknown []clusterspec.Member) string {
	return "the list lacks " + labels(unknown) + ", which no earlier list has named, so it counts as out of date, " +
		"and changes neither the size nor the members. Add each to the list, or remove it with keelson member remove"
}

// planList records the list's size, and its members.
func (p *Plan) planList() {
	if len(p.list.Unknown) > 0 {
		p.Notes = append(p.Notes, "WARNING: "+outdated(p.list.Unknown)+".")
	}
	if p.list.Changes {
		p.add(fmt.Sprintf("record that the cluster consists of these %d nodes", p.list.Size), func(ctx context.Context) error {
			_, err := p.peers.Resize(ctx, p.Leader, p.list.Resize)
			return err
		})
	}
}

// planSurplus removes the members that the list leaves out, once all that it names vote. The last node to join finds that.
func (p *Plan) planSurplus(removed []clusterspec.Member) {
	surplus := slices.DeleteFunc(slices.Clone(p.list.Surplus), func(m clusterspec.Member) bool { return hasID(removed, m.ID) })
	if len(surplus) == 0 {
		return
	}
	if p.Job != JobAdd && !p.list.Complete {
		p.Notes = append(p.Notes, "The cluster keeps "+labels(surplus)+" until this command finds all listed nodes up and voting.")
		return
	}
	p.add("once all listed nodes vote, remove "+labels(surplus), func(ctx context.Context) error {
		view, err := p.look(ctx)
		if err != nil || !p.readList(ctx, view).Complete {
			return err
		}
		for _, m := range slices.Concat(slices.DeleteFunc(slices.Clone(surplus), p.isUp), surplus) { // first those that are down
			if err := p.removeMember(ctx, m.ID); err != nil {
				return err
			}
		}
		return nil
	})
}

// removeMember succeeds for a former member. It tries again, because a leader that is to leave hands over its role instead,
// and a new one has to be connected for a while.
func (p *Plan) removeMember(ctx context.Context, id uint64) error {
	for began := time.Now(); ; {
		err := p.peers.Remove(ctx, p.Leader, id)
		if err == nil || time.Since(began) > electionTime || !jobs.Sleep(ctx, time.Second) {
			return err
		}
		view, _ := p.look(ctx) // the next attempt fails without a leader
		p.Leader = view.Leader
	}
}
