package health

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/units"
	"github.com/keelson-io/keelson/internal/storage/driver"
)

// Instances on a shared database do not connect to each other. Each one reports its progress
// there every few seconds, and publishes its other facts when they change.
const (
	silenceLimit      = 10 * time.Second // a running instance reports at least every 8 s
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
		if !jobs.Sleep(ctx, publishInterval) {
			return
		}
		roster := p.Roster()
		id, others := roster.Self()
		uptime := p.uptime(id)
		if !others {
			continue
		}
		n, err := p.stableFacts()
		facts, _ := json.Marshal(n) // publish reports an error
		if id == lastID && bytes.Equal(facts, last) && time.Now().Before(again) {
			continue
		}
		if err == nil {
			n.UptimeSeconds, n.Digest = uptime.Seconds(), p.Digest(ctx, 0) // their changes alone are not worth a write
			err = publish(ctx, roster, n)
		}
		last, lastID, again = facts, id, time.Now().Add(republishInterval)
		if err != nil && failing && ctx.Err() == nil { // a single failure is not worth a line
			again = time.Now().Add(retryInterval)
			log.WithError(err).Info("cannot publish this instance's state for keelson status; trying again in a minute")
		}
		failing = err != nil
	}
}

func publish(ctx context.Context, roster driver.Roster, n Node) error {
	facts, err := json.Marshal(n)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	return roster.Publish(ctx, facts)
}

// stableFacts leaves out what changes all the time, or is the same for all instances.
func (p *Reporter) stableFacts() (Node, error) {
	n := p.Self
	if _, err := p.read(&n); err != nil {
		return n, err
	}
	n.Committed, n.Applied, n.Size, n.InUse, n.Alarms = 0, 0, 0, 0, nil
	p.addProgress(&n)
	n.Progress.PendingSeconds = 0
	if ahead := n.ClockAheadSeconds; ahead != nil {
		n.ClockAheadSeconds = new(seconds(*ahead).Round(100 * time.Millisecond).Seconds())
	}
	if c := n.Continuous; c != nil {
		c.LagSeconds = seconds(c.LagSeconds).Truncate(silenceLimit).Seconds()
	}
	return n, nil
}

// addSettings reports the database settings that fail writes. An instance that cannot use the
// database may not have read them since the outage began, so they are then only notes.
func addSettings(r *Report, self *Node, roster driver.Roster) {
	add := func(code Code, setting, problem, next string) {
		if self.Serving {
			r.add(code, self, problem+": "+setting+".", next)
			return
		}
		r.Notes = append(r.Notes, self.Label()+" last saw an unsuitable database setting, which may have been corrected since: "+setting+".")
	}
	if err := roster.Refusal(); err != nil {
		add(CodeDatabaseSetting, err.Error(), self.Label()+" refuses writes because of a database setting",
			"Correct that setting. Writes resume without a restart.")
	}
	if limit := roster.Limit(); limit != "" {
		add(CodeDatabaseLimit, limit, "A database setting fails large writes on "+self.Label(),
			"Correct that setting. Until then, keelson servers cannot start.")
	}
}

// addHosts adds the comparison of the database's hosts to r.
func addHosts(ctx context.Context, r *Report, self *Node, roster driver.Roster) {
	ctx, cancel := share(ctx, 0.8)
	defer cancel()
	hosts := roster.CheckHosts(ctx)
	for _, problem := range hosts.Problems {
		r.add(CodeDatabaseHost, nil, "A database host needs attention: "+problem+".", `See "Several hosts" in docs/postgres.md.`)
	}
	r.noteWarnings(self, hosts.Warnings)
	if hosts.Unfinished {
		r.add(CodeUnchecked, nil, "The database hosts could not be compared in time.",
			"Run keelson status again with a longer --timeout, such as 20s.").Unknown = true
	}
}

func addExamination(ctx context.Context, r *Report, self *Node, roster driver.Roster) {
	ctx, cancel := share(ctx, 0.5)
	defer cancel()
	warnings, err := roster.Examine(ctx)
	if err != nil {
		r.Notes = append(r.Notes, "The database's cleanup of old rows was not checked: "+describe(err)+".")
	}
	r.noteWarnings(self, warnings)
}

// judgeClocks warns if batches cannot be rebased, because their times are too far apart.
func (r *Report) judgeClocks() {
	known := slices.DeleteFunc(slices.Clone(r.Nodes), func(n Node) bool { return n.ClockAheadSeconds == nil })
	if len(known) == 0 {
		return
	}
	slices.SortFunc(known, func(a, b Node) int { return cmp.Compare(*a.ClockAheadSeconds, *b.ClockAheadSeconds) })
	slow, fast := &known[0], &known[len(known)-1]
	if apart := seconds(*fast.ClockAheadSeconds - *slow.ClockAheadSeconds); apart >= time.Second {
		r.warn(CodeClocks, nil, "The clock of "+fast.Label()+" is "+units.Span(apart)+" ahead of the clock of "+slow.Label()+
			", so concurrent writes take more round trips.", "Synchronize the clocks.")
	}
}

// addInstances adds the other instances to r, and completes self.
func (p *Reporter) addInstances(ctx context.Context, r *Report, self *Node) {
	roster := p.Roster()
	var reports bool
	self.ID, reports = roster.Self()
	addSettings(r, self, roster)
	r.noteWarnings(self, roster.Warnings())
	if r.Via = self.ID; !self.Serving {
		return
	}
	self.Lag = new(uint64)
	runs := []run{{*self, p.uptime(self.ID)}}
	all, err := roster.Instances(ctx)
	if err != nil {
		r.add(CodeUnchecked, nil, "The other instances could not be listed: "+describe(err)+".",
			"Fix the cause that the error names. If it names none, check that the database is not overloaded. Then run keelson status again.").Unknown = true
		return
	}
	addExamination(ctx, r, self, roster)
	addHosts(ctx, r, self, roster)
	var mute time.Duration // how long this instance has failed to report
	if i := slices.IndexFunc(all, func(in driver.Instance) bool { return in.ID == self.ID }); reports && i >= 0 && all[i].Silent > silenceLimit {
		mute = all[i].Silent
		r.add(CodeWrite, self, self.Label()+" has not been able to report to the database for "+units.Span(mute)+".",
			"If a synchronous standby or replica is down, start it: commits wait for it. Do not restart keelson meanwhile. Otherwise check its log.")
	}
	slices.SortFunc(all, func(a, b driver.Instance) int { return cmp.Compare(a.Silent.Abs(), b.Silent.Abs()) })
	for _, in := range all {
		if in.ID == self.ID {
			if in.Lessor {
				self.Role = Lessor
			}
			continue
		}
		n := instanceNode(in, self)
		if n.State == Down && !n.Complete { // it cannot be told from an earlier run of a live server
			continue
		}
		if n.State == Down && mute > 0 && in.Silent.Abs() <= mute+silenceLimit {
			n = n.absent(Unknown, "it has not reported, but neither could "+self.Label())
		}
		// A server that has crashed leaves its entry behind, and returns with another ID. So each run
		// replaces one entry that looks the same, unless that has reported since the run began.
		later := slices.IndexFunc(runs, func(o run) bool { return n.Complete && o.looksLike(&n) && in.Silent.Abs() >= o.age })
		if later >= 0 {
			runs = slices.Delete(runs, later, later+1)
		}
		runs = append(runs, run{n, seconds(n.UptimeSeconds) + max(0, in.Silent-silenceLimit)})
		switch {
		case later < 0:
			p.compare(ctx, self, &n)
			r.Nodes = append(r.Nodes, n)
		case n.State != Down:
			r.Nodes = append(r.Nodes, n.absent(Unknown, "it is either a second server with the same name and address, or a run that has just crashed"))
		}
	}
	for i, n := range r.Nodes {
		if n.Serving && (n.looksLike(self) || slices.ContainsFunc(r.Nodes[:i], func(o Node) bool { return o.Serving && o.looksLike(&n) })) {
			r.Notes = append(r.Notes, "Several instances are named "+n.Label()+", so a restart of one can hide the failure of another. Give each its own --name.")
			break
		}
	}
}

// run is an instance that began at least age ago.
type run struct {
	Node
	age time.Duration
}

func (n *Node) looksLike(o *Node) bool {
	return n.Complete && o.Complete && o.Name == n.Name && o.Host == n.Host && slices.Equal(o.ClientURLs, n.ClientURLs)
}

// absent returns an instance without the facts that hold only while it runs.
func (n *Node) absent(state, why string) Node {
	return Node{
		ID: n.ID, Name: n.Name, Host: n.Host, ClientURLs: n.ClientURLs, Role: Instance, Version: n.Version, Complete: n.Complete, Backup: n.Backup,
		UptimeSeconds: n.UptimeSeconds, State: state, Error: why,
	}
}

// sighting is when a Reporter first saw its instance ID, which can change while the process runs.
type sighting struct {
	id string
	at time.Time
}

// uptime returns a lower bound of the time for which this instance has had id.
func (p *Reporter) uptime(id string) time.Duration {
	if first := p.sighted.Load(); first != nil && first.id == id {
		return time.Since(first.at).Truncate(time.Second)
	}
	p.sighted.Store(&sighting{id, time.Now()})
	return 0
}

func instanceNode(in driver.Instance, self *Node) Node {
	var n Node
	if json.Unmarshal(in.Facts, &n) != nil {
		n = Node{State: Unknown, Error: "this instance is starting, is an older keelson, or cannot publish its state"}
	}
	n.ID, n.Role = in.ID, Instance
	if in.Silent.Abs() > silenceLimit { // a time in the future is from before a failover
		return n.absent(Down, "its last report to the database was "+units.Span(in.Silent.Abs())+" ago")
	}
	if in.Lessor {
		n.Role = Lessor
	}
	n.Serving, n.Lag, n.Size, n.InUse = true, new(uint64(in.Behind)), self.Size, self.InUse
	return n
}
