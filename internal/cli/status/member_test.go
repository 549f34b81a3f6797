package status

import (
	"errors"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/health/probe"
	"github.com/keelson-io/keelson/pkg/config"
)

// A member's ID in another notation must not pass for a member that is already gone.
func TestOtherNotationsOfID(t *testing.T) {
	r := &health.Report{Nodes: []health.Node{{ID: "ab35ffe7f9c059b4", Name: "c", PeerURLs: []string{"https://[fd00::3]:2380"}}}}
	for word, refused := range map[string]bool{
		"https://[fd00:0::3]:2380":      true,
		"fd00::03":                      true,
		"https://[fd00::3]:2381":        false,
		"12337048126044002740":          true,
		"memberID:12337048126044002740": true,
		"0xAB35FFE7F9C059B4":            true,
		"ab35ffe7f9c059b4,":             true,
		"b,c":                           true,
		"c d":                           true,
		"c.example.com":                 true,
		"ab35ffe7":                      true,
		"cc.example.com":                false,
		"b,d":                           false,
		"12337048126044002741":          false,
		"ab35ffe7f9c059b5":              false,
	} {
		n, err := (&removal{name: word}).find(r)
		if n != nil || errors.Is(err, config.ErrUsage) != refused {
			t.Errorf("%s: found %v, %v", word, n, err)
		}
	}
}

func TestNoGuessAmongMembersOfOneHost(t *testing.T) {
	r := &health.Report{Nodes: []health.Node{
		{ID: "1", Name: "a", PeerURLs: []string{"https://host:1"}},
		{ID: "2", Name: "b", PeerURLs: []string{"https://host:2"}},
	}}
	if _, err := (&removal{name: "host"}).find(r); !errors.Is(err, config.ErrUsage) || !strings.HasSuffix(err.Error(), `did you mean "a" or "b"?`) {
		t.Errorf("got %v", err)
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
		if n, err := (&removal{prober: p, name: name, leave: true}).find(r); (n == nil) != refused || errors.Is(err, config.ErrUsage) != refused {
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
