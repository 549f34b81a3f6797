package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
)

// voters returns members that have been up. Member 1 is at http://n1:1.
func voters(ids ...uint64) (all []clusterspec.Member) {
	for _, id := range ids {
		name := fmt.Sprint("n", id)
		all = append(all, clusterspec.Member{ID: id, Name: name, PeerURLs: []string{"http://" + name + ":1"}, ClientURLs: []string{"http://" + name + ":2"}})
	}
	return all
}

func outcome(p plan, err error) string {
	switch {
	case errors.Is(err, driver.ErrConfig), errors.Is(err, errFinal):
		return "refuse"
	case err != nil:
		return "wait"
	}
	return map[step]string{
		stepReadWitness: "read witness", stepReadBackup: "read backup",
		stepFound: "found", stepAskLeader: "ask " + p.leader.Name, stepTakeSeat: fmt.Sprint("be ", p.id.Node),
	}[p.step]
}

func TestFormation(t *testing.T) {
	type nodes = []profile
	type down = map[string]error
	empty := func(id uint64) profile {
		return profile{Process: fmt.Sprint(id), PeerURLs: voters(id)[0].PeerURLs, Backup: backupNone}
	}
	with := func(p profile, state backupState, at int64) profile {
		p.Backup, p.BackupTime = state, at
		return p
	}
	data := func(p profile) profile { p.HasData = true; return p }
	founding := func(p profile) profile { p.Founding = true; return p }
	member := func(id, history, leader uint64, members ...clusterspec.Member) profile {
		return profile{PeerURLs: voters(id)[0].PeerURLs, Cluster: 7, History: history, ID: id, Leader: leader, Members: members}
	}
	a, b, c, pair := empty(1), empty(2), empty(3), voters(2, 3)
	led, added := member(2, 1, 3, pair...), clusterspec.Member{ID: 9, PeerURLs: a.PeerURLs}
	silent, badTLS := errors.New("no answer"), listen.ErrHandshake
	older, newer, released := with(a, backupFound, 1), with(b, backupFound, 2), with(c, backupUntold, 0)
	unknown, barred := with(a, backupUnknown, 0), with(a, backupBarred, 0)
	var reasons strings.Builder
	for _, tt := range []struct {
		name  string
		f     formation
		nodes nodes
		down  down
		want  string
	}{
		{"all are empty", formation{self: a, size: 3}, nodes{c, b, a}, nil, "found"},
		{"another ranks first", formation{self: b, size: 3}, nodes{a, b, c}, nil, "wait"},
		{"only a majority", formation{self: a, size: 3}, nodes{a, b}, nil, "wait"},
		{"one node answers twice", formation{self: a, size: 3}, nodes{a, b, b}, nil, "wait"},
		{"a further node is silent", formation{self: a, size: 2}, nodes{a, b}, down{"n3:1": silent}, "wait"},
		{"unreachable itself", formation{self: a, size: 2}, nodes{b, c}, down{"n1:1": silent}, "wait"},
		{"shared URL", formation{self: a, size: 2}, nodes{a, {Process: "twin", PeerURLs: a.PeerURLs}}, nil, "wait"},
		{"another has begun", formation{self: a, size: 2}, nodes{a, b, founding(b)}, nil, "wait"},
		{"data ranks first", formation{self: data(b), size: 2, witnessUnread: true}, nodes{a, data(b)}, nil, "found"},
		{"another has data", formation{self: a, size: 2}, nodes{a, data(b)}, nil, "wait"},
		{"two have data", formation{self: data(a), size: 2}, nodes{data(a), data(b)}, nil, "wait"},
		{"restored, another is silent", formation{self: data(a), size: 3, restored: true}, nodes{data(a)}, down{"n3:1": silent}, "wait"},
		{"restored, it stays silent", formation{self: data(a), restored: true, overdue: true}, nil, down{"n3:1": silent}, "found"},
		{"restored, no size", formation{self: data(a), restored: true}, nodes{b}, nil, "found"},
		{"two were restored", formation{self: data(a), restored: true}, nodes{data(b)}, nil, "wait"},
		{"restored, another has begun", formation{self: data(a), restored: true}, nodes{founding(b)}, nil, "wait"},
		{"restored beside a member", formation{self: data(a), restored: true}, nodes{led}, nil, "refuse"},
		{"empty beside a witness", formation{self: a, size: 2, witnessUnread: true}, nodes{a, b}, nil, "read witness"},
		{"backup unread", formation{self: unknown, size: 2, backupUnread: true}, nodes{unknown, b}, nil, "read backup"},
		{"backup unread, size 1", formation{self: unknown, size: 1, backupUnread: true}, nodes{unknown}, nil, "read backup"},
		{"backup unread, no size", formation{self: unknown, backupUnread: true}, nodes{founding(b)}, nil, "read backup"},
		{"backup unread, alone", formation{self: unknown, size: 2, backupUnread: true}, nodes{unknown}, nil, "wait"},
		{"backup unread, a cluster", formation{self: unknown, size: 2, backupUnread: true}, nodes{unknown, b, led}, nil, "ask n3"},
		{"data outranks backups", formation{self: data(c), size: 3, backupUnread: true}, nodes{unknown, newer, data(c)}, nil, "found"},
		{"another has a backup", formation{self: a, size: 2}, nodes{a, newer}, nil, "wait"},
		{"another has a newer backup", formation{self: older, size: 2}, nodes{older, newer}, nil, "wait"},
		{"the newest backup", formation{self: newer, size: 2, witnessUnread: true}, nodes{older, newer}, nil, "found"},
		{"another cannot read its backup", formation{self: newer, size: 2}, nodes{unknown, newer}, nil, "wait"},
		{"unreachable backup", formation{self: unknown, size: 2, backupErr: silent}, nodes{unknown, b}, nil, "wait"},
		{"unreadable backup, no size", formation{self: unknown, backupErr: errFinal}, nodes{b}, nil, "wait"},
		{"only a foreign backup", formation{self: barred, size: 2, backupErr: errFinal}, nodes{barred, b}, nil, "refuse"},
		{"another has a foreign backup", formation{self: b, size: 2}, nodes{barred, b}, nil, "wait"},
		{"own outranks foreign", formation{self: newer, size: 2}, nodes{barred, newer}, nil, "found"},
		{"mixed releases, new", formation{self: a, size: 2}, nodes{a, released}, nil, "found"},
		{"mixed releases, not first", formation{self: newer, size: 3}, nodes{a, newer, released}, nil, "wait"},
		{"mixed releases, no backup", formation{self: a, size: 3}, nodes{a, newer, released}, nil, "wait"},
		{"a cluster exists", formation{self: a, size: 1}, nodes{a, led}, nil, "ask n3"},
		{"a drill beside a whole cluster", formation{self: a, size: 2, restores: true}, nodes{a, led, member(3, 1, 3, pair...)}, nil, "wait"},
		{"a replacement at a new address", formation{self: a, size: 2, restores: true}, nodes{a, led, led}, nil, "ask n3"},
		{"the cluster grows", formation{self: a, size: 3, restores: true}, nodes{a, led, member(3, 1, 3, pair...)}, nil, "ask n3"},
		{"the leader knows best", formation{self: a}, nodes{member(2, 1, 4, voters(2, 3, 4)...), member(3, 1, 3, pair...)}, nil, "ask n3"},
		{"own data", formation{self: data(a), size: 1}, nodes{data(a), led}, nil, "refuse"},
		{"old Raft log", formation{self: a, walDir: errors.New("in use")}, nodes{led}, nil, "refuse"},
		{"two histories", formation{self: a}, nodes{led, member(3, 2, 3, pair...)}, nil, "wait"},
		{"added as second voter", formation{self: a}, nodes{member(2, 1, 0, pair[0], added)}, nil, "be 9"},
		{"added as third voter", formation{self: a}, nodes{member(2, 1, 0, pair[0], pair[1], added)}, nil, "wait"},
		{"has voted before", formation{self: a}, nodes{member(2, 1, 0, voters(1, 2)...)}, nil, "wait"},
		{"first node, called", formation{self: founding(a)}, nil, down{"n2:1": silent}, "wait"},
		{"first node, answered", formation{self: founding(a)}, nodes{led}, nil, "ask n3"},
		{"no size", formation{self: a}, nodes{a, b, c}, nil, "wait"},
		{"TLS fails at first", formation{self: a}, nil, down{"n2:1": badTLS}, "wait"},
		{"TLS keeps failing", formation{self: a, overdue: true}, nil, down{"n2:1": badTLS}, "refuse"},
		{"long silence", formation{self: a, overdue: true}, nil, down{"n2:1": silent}, "wait"},
	} {
		tt.f.dir, tt.f.targets = "/data", []string{"n2:1"}
		s := newSurvey([]description{{nodes: tt.nodes}})
		s.failures = tt.down
		next, err := tt.f.decide(s)
		if got := outcome(next, err); got != tt.want || err != nil && next.step != 0 {
			t.Errorf("%s: %s (%+v, %v), want %s", tt.name, got, next, err, tt.want)
		}
		if err != nil {
			fmt.Fprintf(&reasons, "# %s\n%v\n", tt.name, err)
		}
	}
	testaid.Transcript(t, reasons.String())
}

func TestJudgeListed(t *testing.T) {
	self := clusterspec.Member{ID: 1, PeerURLs: voters(1)[0].PeerURLs}
	restored, moved := voters(1), voters(9)
	restored[0].ID, moved[0].ID = 9, 1
	for name, tt := range map[string]struct {
		answers []listedAnswer
		want    listedFinding
	}{
		"all are down":      {[]listedAnswer{{}, {}}, listedNothing},
		"another is new":    {[]listedAnswer{{members: []clusterspec.Member{self, {ID: 2}}}}, listedNothing},
		"the last to start": {[]listedAnswer{{members: append(voters(2, 3), self)}, {}}, listedRunning},
		"one is silent":     {[]listedAnswer{{silent: true}, {members: voters(2)}}, listedSilent},
		"known by its URL":  {[]listedAnswer{{silent: true}, {members: restored}}, listedUsed},
		"known by its ID":   {[]listedAnswer{{members: moved}}, listedUsed},
	} {
		if got, _ := judgeListed(tt.answers, self); got != tt.want {
			t.Errorf("%s: got %d, want %d", name, got, tt.want)
		}
	}
}

func TestPauseForCall(t *testing.T) {
	for url, pauses := range map[string]bool{
		"http://localhost:0": false, "http://127.0.0.1:2380": false, "unix:///p": false,
		"https://10.0.0.1:2380": true, "http://0.0.0.0:2380": true, "https://cp1:2380": true,
	} {
		urls := []string{"http://localhost:2380", url}
		if got := pauseForCall(urls, false); (got > 0) != pauses || pauseForCall(urls, true) == 0 {
			t.Errorf("%s: %v", url, got)
		}
	}
}

// A survey is out of date once one of its nodes has called with another rank.
func TestNoClaimAfterChangeOfRank(t *testing.T) {
	before := profile{Process: "b", PeerURLs: voters(2)[0].PeerURLs, Backup: backupNone}
	a, b, after := new(newcomer), &newcomer{self: before}, before
	s := newSurvey([]description{{address: "n2:1", nodes: []profile{before}}})
	after.Backup = backupFound
	_, err := a.describe(t.Context(), b.update(after))
	testaid.Must(t, err)
	if a.claim(s) == nil {
		t.Error("both nodes may found a cluster")
	}
}

func TestObjectionToForce(t *testing.T) {
	saw := func(id uint64, result probeResult, members ...uint64) probe {
		return probe{member: voters(id)[0], result: result, members: voters(members...)}
	}
	three, five, learner := voters(1, 2, 3), voters(1, 2, 3, 4, 5), voters(1, 2, 3)
	learner[1].Learner = true
	var reasons strings.Builder
	for _, tt := range []struct {
		name               string
		own                []clusterspec.Member
		found              probes
		confirmed, refused bool
	}{
		{"only member", voters(1), nil, false, false},
		{"others are down", three, probes{saw(2, probeDown), saw(3, probeDown)}, false, false},
		{"minority", five, probes{saw(2, probeAnswers, 1, 2, 3, 4, 5)}, false, false},
		{"only a learner", learner, probes{{member: learner[1], result: probeAnswers, members: learner}}, false, false},
		{"majority", three, probes{saw(2, probeAnswers, 1, 2, 3)}, true, true},
		{"majority of a newer list", five, probes{saw(2, probeAnswers, 1, 2, 3)}, true, true},
		{"removed", five, probes{saw(2, probeAnswers, 2)}, true, true},
		{"rejected", five, probes{saw(2, probeRejects)}, true, true},
		{"TLS fails", five, probes{saw(2, probeBadTLS)}, true, true},
		{"silent", three, probes{saw(2, probeSilent)}, false, true},
		{"only a proxy", three, probes{saw(2, probeSilent)}, true, false},
	} {
		why := tt.found.objection("/data", 1, tt.own, tt.confirmed)
		if (why != "") != tt.refused {
			t.Errorf("%s: the objection is %q", tt.name, why)
		}
		if why != "" {
			fmt.Fprintf(&reasons, "# %s\n%s\n", tt.name, why)
		}
	}
	testaid.Transcript(t, reasons.String())
}

func TestCrawl(t *testing.T) {
	links, reached := map[string][]string{"a": {"a", "b"}, "b": {"slow", "c"}, "c": {"a"}}, make(chan struct{})
	got := crawl([]string{"slow", "a", "a"}, byAddress, func(address string) (string, []string) {
		switch address {
		case "slow":
			<-reached
		case "c":
			close(reached)
		}
		return address, links[address]
	})
	if want := []string{"slow", "a", "b", "c"}; !slices.Equal(got, want) {
		t.Errorf("asked %v, want %v", got, want)
	}
}
