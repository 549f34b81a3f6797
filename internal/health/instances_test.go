package health

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/storage/driver"
)

type fixedRoster struct {
	driver.Roster
	all   []driver.Instance
	hosts driver.HostCheck
}

func (fixedRoster) Self() (string, bool) { return "self", true }
func (fixedRoster) Refusal() error       { return nil }
func (fixedRoster) Limit() string        { return "" }
func (fixedRoster) Warnings() []string   { return nil }

func (fixedRoster) Examine(context.Context) ([]string, error) { return nil, nil }

func (r fixedRoster) CheckHosts(context.Context) driver.HostCheck { return r.hosts }

func (r fixedRoster) Instances(context.Context) ([]driver.Instance, error) { return r.all, nil }

// Machines from one image have the same name, host name and client URLs.
func TestInstancesThatLookAlike(t *testing.T) {
	type run struct{ silent, uptime int } // in seconds
	for name, c := range map[string]struct {
		runs []run
		want []string
	}{
		"both run":                {[]run{{1, 500}, {3, 500}}, []string{Up, Up}},
		"one has crashed":         {[]run{{1, 500}, {60, 400}}, []string{Up, Down}},
		"one server restarted":    {[]run{{1, 30}, {60, 400}}, []string{Up}},
		"restarted twice":         {[]run{{1, 30}, {60, 20}, {100, 400}}, []string{Up}},
		"restarted just now":      {[]run{{1, 2}, {5, 400}}, []string{Up, Unknown}},
		"one of two restarted":    {[]run{{1, 500}, {2, 30}, {60, 400}}, []string{Up, Up}},
		"one of two has returned": {[]run{{1, 30}, {60, 400}, {61, 400}}, []string{Up, Down}},
	} {
		var roster fixedRoster
		for i, one := range c.runs {
			roster.all = append(roster.all, driver.Instance{
				ID: fmt.Sprint(i), Silent: time.Duration(one.silent) * time.Second,
				Facts: fmt.Appendf(nil, `{"name":"default","host":"ubuntu","state":"up","complete":true,"uptime_seconds":%d}`, one.uptime),
			})
		}
		var r Report
		(&Reporter{Roster: func() driver.Roster { return roster }}).addInstances(t.Context(), &r, &Node{Name: "other", Serving: true})
		var got []string
		for _, n := range r.Nodes {
			got = append(got, n.State)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// While commits wait for a standby, no instance can report. Their silence then says nothing about them.
func TestSilenceOfAllInstances(t *testing.T) {
	for name, c := range map[string]struct {
		own, other time.Duration
		state      string
		problems   int
	}{
		"nobody can report":      {60 * time.Second, 64 * time.Second, Unknown, 1},
		"the other was gone":     {60 * time.Second, 5 * time.Minute, Down, 1},
		"only the other is mute": {2 * time.Second, 11 * time.Second, Down, 0},
	} {
		roster := fixedRoster{all: []driver.Instance{
			{ID: "self", Silent: c.own},
			{ID: "other", Silent: c.other, Facts: []byte(`{"name":"b","state":"up","complete":true}`)},
		}}
		var r Report
		(&Reporter{Roster: func() driver.Roster { return roster }}).addInstances(t.Context(), &r, &Node{Name: "a", Serving: true})
		if len(r.Nodes) != 1 || r.Nodes[0].State != c.state || len(r.Problems) != c.problems {
			t.Errorf("%s: instances %+v, problems %+v", name, r.Nodes, r.Problems)
		}
	}
}

type unsafeRoster struct{ fixedRoster }

func (unsafeRoster) Refusal() error { return errors.New("sync_binlog") }
func (unsafeRoster) Limit() string  { return "max_allowed_packet" }

// An instance that cannot use the database does not notice that its settings were corrected.
func TestSettingsDuringOutage(t *testing.T) {
	p := &Reporter{Roster: func() driver.Roster { return unsafeRoster{} }}
	var up, down Report
	p.addInstances(t.Context(), &up, &Node{Serving: true})
	if len(up.Problems) != 2 || len(up.Notes) != 0 {
		t.Errorf("while serving: %+v, want two problems and no note", up)
	}
	p.addInstances(t.Context(), &down, &Node{})
	notes := strings.Join(down.Notes, " ")
	if len(down.Problems) != 0 || !strings.Contains(notes, "sync_binlog") || !strings.Contains(notes, "max_allowed_packet") {
		t.Errorf("during an outage: %+v, want both settings in notes only", down)
	}
}

func TestUncomparedHostIsReported(t *testing.T) {
	report := func(hosts driver.HostCheck) (r Report) {
		(&Reporter{Roster: func() driver.Roster { return fixedRoster{hosts: hosts} }}).addInstances(t.Context(), &r, &Node{Serving: true})
		return r
	}
	if r := report(driver.HostCheck{Unfinished: true}); len(r.Problems) != 1 || !r.Problems[0].Unknown {
		t.Errorf("a slow host: %+v", r.Problems)
	}
	r := report(driver.HostCheck{Warnings: []string{"b is down"}})
	r.adoptWarnings()
	if r.Verdict = OK; len(r.Problems) != 0 || r.Conclusion() != "No problem found, but see the warnings." {
		t.Errorf("a host that is down: %s %+v", r.Conclusion(), r.Problems)
	}
}

func TestClocks(t *testing.T) {
	for _, c := range []struct {
		a, b *float64
		want string
	}{
		{nil, nil, ""},
		{new(60.0), nil, ""},
		{new(60.0), new(60.8), ""}, // only the database's clock is wrong
		{new(1.0), new(-1.0), "The clock of a is 2 s ahead of the clock of b"},
	} {
		r := Report{Nodes: []Node{{Name: "a", ClockAheadSeconds: c.a}, {Name: "b", ClockAheadSeconds: c.b}}}
		r.judgeClocks()
		if got, _, _ := strings.Cut(strings.Join(r.Notes, ""), ","); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
