package health

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/keelson-io/keelson/internal/storage/driver"
)

// retentionInForce returns how long deleted objects stay on any server.
func (r *Report) retentionInForce() (longest time.Duration) {
	for _, n := range r.Nodes {
		if a := n.Archive; a != nil {
			longest = max(longest, seconds(a.RetentionSeconds), seconds(a.InForceSeconds))
		}
	}
	return longest
}

// LongestRetention returns the longest --history-retention of the running servers. It is not known if this one is
// cut off, or if an instance of a shared database has none, or has not published it.
func (p *Reporter) LongestRetention(ctx context.Context, own time.Duration) (longest time.Duration, known bool) {
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	if p.Members != nil {
		return p.longestOfNodes(ctx, own)
	}
	roster := p.Roster()
	all, err := roster.Instances(ctx)
	if err != nil {
		return 0, false
	}
	self, _ := roster.Self()
	return longestRetention(own, slices.DeleteFunc(all, func(in driver.Instance) bool { return in.ID == self }))
}

func (p *Reporter) longestOfNodes(ctx context.Context, own time.Duration) (longest time.Duration, known bool) {
	var r Report
	facts, err := p.Report(metadata.NewIncomingContext(ctx, metadata.Pairs(noWitnessKey, "true")), false, "")
	if err != nil || json.Unmarshal(facts, &r) != nil {
		return 0, false
	}
	longest = own
	for _, n := range r.Nodes {
		if n.Archive != nil {
			longest = max(longest, seconds(n.Archive.RetentionSeconds).Round(time.Millisecond))
		}
	}
	return longest, r.Node(r.Via).Serving
}

func longestRetention(own time.Duration, others []driver.Instance) (longest time.Duration, known bool) {
	longest = own
	for _, in := range others {
		switch n := instanceNode(in, new(Node)); {
		case n.State == Down:
		case n.Archive == nil || n.Archive.RetentionSeconds == 0:
			return 0, false
		default:
			longest = max(longest, seconds(n.Archive.RetentionSeconds).Round(time.Millisecond))
		}
	}
	return longest, true
}
