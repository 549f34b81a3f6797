package health

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/driver"
)

// Instances on a shared database do not connect to each other. Each one reports its progress
// there every few seconds, and publishes its other facts when they change.
const (
	silenceLimit      = 10 * time.Second // a running instance reports at least every 6 s
	publishInterval   = 2 * time.Second
	republishInterval = 10 * time.Second // a crash of the database may lose them
	retryInterval     = time.Minute
	publishTimeout    = 5 * time.Second
)

// Publish keeps this instance's facts in the database while there are other instances. It
// returns when ctx has ended.
func (p *Reporter) Publish(ctx context.Context, log *logrus.Entry) {
	var last []byte
	var lastID string
	var again time.Time
	for failing := false; ; {
		select {
		case <-time.After(publishInterval):
		case <-ctx.Done():
			return
		}
		roster := p.Roster()
		id, others := roster.Self()
		if !others {
			continue
		}
		facts, err := p.stableFacts()
		if id == lastID && bytes.Equal(facts, last) && time.Now().Before(again) {
			continue
		}
		if err == nil {
			bounded, cancel := context.WithTimeout(ctx, publishTimeout)
			err = roster.Publish(bounded, facts)
			cancel()
		}
		last, lastID, again = facts, id, time.Now().Add(republishInterval)
		if err != nil && failing && ctx.Err() == nil { // a single failure is not worth a line
			again = time.Now().Add(retryInterval)
			log.WithError(err).Info("cannot publish this instance's state for keelson status; trying again in a minute")
		}
		failing = err != nil
	}
}

// stableFacts leaves out what changes all the time, or is the same for all instances.
func (p *Reporter) stableFacts() ([]byte, error) {
	n := p.Self
	if _, err := p.read(&n); err != nil {
		return nil, err
	}
	n.Committed, n.Applied, n.Size, n.InUse, n.Alarms = 0, 0, 0, 0, nil
	if c := n.Continuous; c != nil {
		c.LagSeconds = seconds(c.LagSeconds).Truncate(silenceLimit).Seconds()
	}
	return json.Marshal(n)
}

// addInstances adds the other instances to r, and completes self.
func (p *Reporter) addInstances(ctx context.Context, r *Report, self *Node) {
	roster := p.Roster()
	self.ID, _ = roster.Self()
	if err := roster.Refusal(); err != nil {
		r.add("database-setting", self, self.Label()+" refuses writes because of a database setting: "+err.Error()+".",
			"Correct that setting. Writes resume without a restart.")
	}
	if r.Via = self.ID; !self.Serving {
		return
	}
	self.Lag = new(uint64)
	all, err := roster.Instances(ctx)
	if err != nil {
		r.add("unchecked", nil, "The other instances could not be listed: "+describe(err)+".", "Check that the database is not overloaded, and run keelson status again.").Unknown = true
		return
	}
	comparing, cancel := share(ctx, 0.8)
	defer cancel()
	for _, warning := range roster.CheckHosts(comparing) {
		r.add("database-host", nil, "A database host needs attention: "+warning+".", `See "Several hosts" in docs/postgres.md.`)
	}
	slices.SortFunc(all, func(a, b driver.Instance) int { return cmp.Compare(a.Silent.Abs(), b.Silent.Abs()) })
	for _, in := range all {
		if in.ID == self.ID {
			if in.Lessor {
				self.Role = Lessor
			}
			continue
		}
		// A server that has crashed leaves its entry behind, and returns with another ID.
		n := instanceNode(in, self)
		same := func(o Node) bool {
			return n.Complete && o.Name == n.Name && o.Host == n.Host && slices.Equal(o.ClientURLs, n.ClientURLs)
		}
		anonymous := n.State == Down && !n.Complete // it cannot be told from an earlier run of a live server
		if !anonymous && !same(*self) && !slices.ContainsFunc(r.Nodes, same) {
			r.Nodes = append(r.Nodes, n)
		}
	}
}

func instanceNode(in driver.Instance, self *Node) Node {
	var n Node
	if json.Unmarshal(in.Facts, &n) != nil {
		n = Node{State: Unknown, Error: "this instance is starting, is an older keelson, or cannot publish its state"}
	}
	n.ID, n.Role = in.ID, Instance
	if in.Silent.Abs() > silenceLimit { // a time in the future is from before a failover
		return Node{
			ID: n.ID, Name: n.Name, Host: n.Host, ClientURLs: n.ClientURLs, Role: Instance, Version: n.Version, Complete: n.Complete, Backup: n.Backup,
			State: Down, Error: "its last report to the database was " + span(in.Silent.Abs()) + " ago",
		}
	}
	if in.Lessor {
		n.Role = Lessor
	}
	n.Serving, n.Lag, n.Size, n.InUse = true, new(uint64(in.Behind)), self.Size, self.InUse
	return n
}
