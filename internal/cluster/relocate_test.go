package cluster

import (
	"fmt"
	"testing"
)

func TestDetours(t *testing.T) {
	url := func(host string) []string { return []string{"http://" + host + ":1"} }
	at := func(host string, id uint64, callers ...string) description { // it claims its listed URL
		return description{address: host + ":1", nodes: []profile{{ID: id, PeerURLs: voters(id)[0].PeerURLs, Callers: callers}}}
	}
	moved := func(host string, id uint64) description {
		d := at(host, id)
		d.nodes[0].MovedTo = url(host)
		return d
	}
	stranger, ahead := moved("x", 2), at("x", 2)
	stranger.nodes[0].Cluster, ahead.nodes[0].PeerURLs = 9, url("x")
	leader := profile{ID: 1, Members: voters(1, 2, 3)}
	for name, tt := range map[string]struct {
		seen    sightings
		detours int
		updates string
	}{
		"at home":                  {sightings{at("n2", 2)}, 0, ""},
		"moved":                    {sightings{moved("x", 2)}, 1, "2[http://x:1]"},
		"a copy":                   {sightings{at("x", 2)}, 0, ""},
		"beside its original":      {sightings{moved("x", 2), at("n2", 2)}, 0, ""},
		"also at its listed URL":   {sightings{moved("x", 2), {address: "n2:1", nodes: moved("x", 2).nodes}}, 0, ""},
		"two claims":               {sightings{moved("x", 2), moved("y", 2)}, 0, ""},
		"another cluster":          {sightings{stranger}, 0, ""},
		"its own list differs":     {sightings{ahead}, 1, ""},
		"in a dead member's place": {sightings{moved("n3", 2)}, 1, ""},
		"swapped":                  {sightings{moved("n3", 2), moved("n2", 3)}, 2, "3[3.invalid:2380]2[http://n3:1]3[http://n2:1]"},
		"the leader, unconfirmed":  {sightings{moved("x", 1), at("n2", 2)}, 1, ""},
		"the leader":               {sightings{moved("x", 1), at("n2", 2, "x:1")}, 1, "1[http://x:1]"},
	} {
		seen, updates := tt.seen.of(leader), ""
		found := seen.detours(leader.Members)
		for _, m := range seen.updates(leader, found, byAddress) {
			updates += fmt.Sprintf("%d%v", m.ID, m.PeerURLs)
		}
		if len(found) != tt.detours || updates != tt.updates {
			t.Errorf("%s: the detours are %v, and the updates %q", name, found, updates)
		}
	}
}
