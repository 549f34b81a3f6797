package status

import (
	"errors"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/cluster/roster"
	"github.com/keelson-io/keelson/internal/config"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/health/probe"
)

// Only an exact name removes a member. Any other is a usage error.
func TestOtherNotations(t *testing.T) {
	r := &health.Report{Nodes: []health.Node{
		{ID: "ab35ffe7f9c059b4", Name: "c", PeerURLs: []string{"https://[fd00::3]:2380"}},
		{ID: "1", Name: "a", PeerURLs: []string{"https://host:1"}},
		{ID: "2", Name: "b", PeerURLs: []string{"https://host:2"}},
	}}
	for word, found := range map[string]bool{
		"c": true, "AB35FFE7F9C059B4": true, "https://[fd00::3]:2380": true,
		"fd00::03": false, "12337048126044002740": false, "ab35ffe7": false, "b,c": false, "c.example.com": false, "host": false, "d": false,
	} {
		n, err := (&removal{prober: new(probe.Prober), name: word}).find(r, roster.Roster{})
		if found && (err != nil || n.Name != "c") || !found && !errors.Is(err, config.ErrUsage) {
			t.Errorf("%s: found %v, %v", word, n, err)
		}
	}
}

// A node that refuses a login is running, so it has not left.
func TestLeaveWithRefusedLogin(t *testing.T) {
	if got, want := (&removal{leave: true}).explain(probe.ErrLogin).Error(), probe.ErrLogin.Error()+"\nnothing was changed"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// The prober also asks older members at their own client URLs, which does not put them in --endpoints.
func TestLeaveRefusesOtherNode(t *testing.T) {
	r := &health.Report{Via: "1", Nodes: []health.Node{{ID: "1", Name: "a", Endpoint: "http://a"}, {ID: "2", Name: "b", Endpoint: "http://b"}, {ID: "3", Name: "c"}}}
	p := new(probe.Prober)
	p.Config.Endpoints = []string{"http://a"}
	for name, refused := range map[string]bool{"a": false, "b": true, "c": true} {
		n, err := (&removal{prober: p, name: name, leave: true}).find(r, roster.Roster{})
		if (n.Name == name) == refused || errors.Is(err, config.ErrUsage) != refused {
			t.Errorf("%s: found %v, %v", name, n, err)
		}
	}
}

// A server outside a cluster has no other node to ask.
func TestLeaveOutsideCluster(t *testing.T) {
	if err := (&removal{leave: true}).explain(errNoCluster); !strings.HasSuffix(err.Error(), "nothing was changed") {
		t.Error(err)
	}
}
