package roster

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
	"github.com/keelson-io/keelson/internal/testaid"
)

func member(id uint64) clusterspec.Member {
	return clusterspec.Member{ID: id, Name: fmt.Sprint("n", id), PeerURLs: []string{fmt.Sprintf("https://[fd00::%d]:2380", id)}}
}

func members(ids ...uint64) (all []clusterspec.Member) {
	for _, id := range ids {
		all = append(all, member(id))
	}
	return all
}

func applicant(id uint64, setting int) Applicant {
	m := member(id)
	hardware := Hardware{Host: m.Name, ID: m.Name, Dir: "/data"}
	return Applicant{Name: m.Name, PeerURLs: m.PeerURLs, Facts: Facts{Hardware: hardware, Setting: setting}}
}

// TestSize plays events in a cluster whose three members have the setting 3. An event has a member's ID, and then a number.
func TestSize(t *testing.T) {
	for events, want := range map[string]int{
		"":                                          3,
		"add:40 add:50":                             3,
		"add:43 add:53":                             3,
		"add:45":                                    5,
		"add:42":                                    3,
		"resize:05 add:43 restart:13":               5,
		"resize:07 add:45":                          7,
		"restart:15":                                5,
		"restart:12 restart:22":                     3,
		"restart:12 restart:22 restart:32":          2,
		"restart:10 restart:20 restart:30":          3,
		"remove:30":                                 3,
		"add:45 add:55 remove:50":                   5,
		"add:45 add:55 remove:50 remove:40":         3,
		"add:45 add:55 claim:50 claim:40":           5,
		"add:45 claim:40 restart:13":                5,
		"add:45 replace:40 restart:13":              5,
		"restart:15 resize:03 restart:15 add:45":    3,
		"restart:15 resize:03 remove:20 restart:15": 3,
	} {
		facts := map[uint64]Facts{1: {Setting: 3}, 2: {Setting: 3}, 3: {Setting: 3}}
		r := Beginning{Members: members(1, 2, 3), Facts: facts, Settings: []int{3, 3, 3}}.First()
		for event := range strings.FieldsSeq(events) {
			verb, digits, _ := strings.Cut(event, ":")
			id, number := uint64(digits[0]-'0'), int(digits[1]-'0')
			r = map[string]Roster{
				"add": r.Add(id, applicant(id, number), Machine{}), "restart": r.Learn(id, Facts{Setting: number}),
				"resize": r.Resized(Resize{Size: number}), "remove": r.Retire(id, Declared), "claim": r.Retire(id, Claim),
				"replace": r.Retire(id, Replaced),
			}[verb]
		}
		if r.Size != want {
			t.Errorf("%s: the size is %d, want %d", events, r.Size, want)
		}
	}
}

func TestFirstSize(t *testing.T) {
	own := func(setting int) map[uint64]Facts { return map[uint64]Facts{1: {Setting: setting}} }
	joining := append(members(1, 2, 3), clusterspec.Member{ID: 4, Learner: true})
	for name, tt := range map[string]struct {
		Beginning
		want int
	}{
		"founded":                {Beginning{Members: members(1), Settings: []int{3}}, 3},
		"founded by a list":      {Beginning{Members: members(1), Settings: []int{3}, Facts: own(3), List: 5}, 5},
		"without a setting":      {Beginning{Members: members(1, 2, 3), Settings: []int{0, 0, 0}}, 0},
		"only one has a setting": {Beginning{Members: members(1, 2, 3), Settings: []int{0, 3, 0}}, 3},
		"grown":                  {Beginning{Members: members(1, 2, 3, 4, 5), Settings: []int{3, 3, 5, 3, 3}}, 5},
		"a guess of one node":    {Beginning{Members: joining, Settings: []int{3, 5, 3, 3}}, 3},
		"in a replacement":       {Beginning{Members: members(1, 2, 3, 4), Settings: []int{3, 3, 3, 3}}, 3},
		"restored":               {Beginning{Members: members(1), Settings: []int{3}, Legacy: Legacy{Size: 5}}, 5},
		"restored, same setting": {Beginning{Members: members(1), Settings: []int{3}, Facts: own(3), Legacy: Legacy{Size: 5, Setting: 3}}, 5},
		"restored, new setting":  {Beginning{Members: members(1), Settings: []int{3}, Facts: own(3), Legacy: Legacy{Size: 5, Setting: 5}}, 3},
		"restored, and listed":   {Beginning{Members: members(1), Settings: []int{2}, List: 2, Legacy: Legacy{Size: 5}}, 2},
	} {
		if got := tt.First().Size; got != tt.want {
			t.Errorf("%s: the size is %d, want %d", name, got, tt.want)
		}
	}
}

func TestNoMethodMakesARoster(t *testing.T) {
	var none Roster
	if r := none.Follow(members(1)).Add(2, applicant(2, 3), Machine{}).Resized(Resize{Size: 3}).Retire(1, Declared); !r.Equal(none) {
		t.Errorf("got %+v", r)
	}
}

func TestRecognize(t *testing.T) {
	card := func(m *Hardware) { m.Adapters = []string{"card"} }
	for name, tt := range map[string]struct {
		before, now func(*Hardware)
		same        bool
	}{
		"unchanged":         {same: true},
		"reinstalled":       {now: func(m *Hardware) { m.ID = "new" }},
		"another directory": {now: func(m *Hardware) { m.Dir = "/other" }},
		"a renamed clone":   {now: func(m *Hardware) { m.Host = "new" }},
		"renamed hardware":  {before: card, now: func(m *Hardware) { m.Host = "new" }, same: true},
		"a clone":           {before: card, now: func(m *Hardware) { m.Adapters = []string{"other"} }},
		"a pod":             {before: func(m *Hardware) { m.ID = "" }},
	} {
		a := applicant(1, 0)
		if tt.before != nil {
			tt.before(&a.Hardware)
		}
		r := Beginning{}.First().Add(1, a, Machine{}).Retire(1, Declared)
		if tt.now != nil {
			tt.now(&a.Hardware)
		}
		if got := r.Recognize(a).ID == 1; got != tt.same {
			t.Errorf("%s: recognized: %t", name, got)
		}
	}
	// A member that has left before the upgrade has only a name and an address.
	r := Beginning{Links: []Machine{{ID: 1, Name: "n1", PeerURLs: member(1).PeerURLs, Left: Declared}}}.First()
	renamed, moved := applicant(1, 0), applicant(1, 0)
	renamed.Name, moved.PeerURLs = "n2", member(2).PeerURLs
	if r.Recognize(applicant(1, 0)).ID != 1 || r.Recognize(renamed).ID != 0 || r.Recognize(moved).ID != 0 {
		t.Error("name and address do not identify an earlier member together")
	}
}

// TestLegacy: a restored cluster keeps out the machines that were gone, but not one that a person has added again.
func TestLegacy(t *testing.T) {
	r := Beginning{}.First()
	for id, why := range []Reason{"", Declared, Replaced, Claim, Declared} {
		r = r.Add(uint64(id+1), applicant(uint64(id+1), 0), Machine{}).Retire(uint64(id+1), why)
	}
	r = r.Add(15, applicant(5, 0), Machine{})
	restored := Beginning{Members: members(9), Legacy: r.Legacy()}.First()
	if m := restored.Recognize(applicant(1, 0)); m.Left != Lost || !m.Diverged {
		t.Errorf("a member of the old cluster has the record %+v", m)
	}
	for id, want := range map[uint64]bool{1: false, 2: true, 3: true, 4: false, 5: false} {
		if got := restored.Recognize(applicant(id, 0)).IsGone(); got != want {
			t.Errorf("machine %d is gone: %t", id, got)
		}
	}
}

func TestOldestAreForgotten(t *testing.T) {
	r := Beginning{Members: members(1)}.First()
	for id := range uint64(maxFormer + 1) {
		r = r.Add(100+id, applicant(100+id, 0), Machine{}).Retire(100+id, Declared).Follow(members(1))
	}
	if r.Machine(1).ID == 0 || r.Machine(100).ID != 0 || r.Machine(101).ID == 0 {
		t.Errorf("%d records are kept, from %v", len(r.Machines), r.Machines[:2])
	}
}

func TestFind(t *testing.T) {
	present := append(members(1, 2, 8), clusterspec.Member{ID: 0xab, PeerURLs: []string{"unix:///run/peer"}})
	r := Roster{Format: Format, Machines: []Machine{
		{ID: 1, Node: Node{Name: "cp1.internal"}},
		{ID: 3, Node: Node{Name: "cp3.internal"}, Name: "n3", PeerURLs: member(3).PeerURLs, Left: Claim},
		{ID: 4, Node: Node{Name: "cp4"}, Left: Claim},
		{ID: 5, Node: Node{Name: "cp5"}, Name: "n1", PeerURLs: member(3).PeerURLs, Left: Replaced},
		{ID: 6, Name: "n2", Left: Claim},
		{ID: 7, Node: Node{Name: "cp7"}, Name: "n7", Left: Declared},
		{ID: 0x17, Name: "n7", Left: Replaced},
		{ID: 0x18, Name: "n8", Left: Declared},
		{ID: 0x19, Name: "n9", Left: Declared},
		{ID: 9, Name: "n9", Left: Claim},
	}}
	const unknown, reused, several = 0, 98, 99
	for word, want := range map[string][2]uint64{ // strict and loose
		"n1": {1, 1}, "cp1.internal": {1, 1}, "https://[fd00::1]:2380": {1, 1}, "00AB": {0xab, 0xab},
		"n3": {3, 3}, "cp3.internal": {3, 3}, "https://[fd00::3]:2380": {3, 3}, "3": {3, 3},
		"cp4": {4, 4}, "cp5": {5, 5}, "cp7": {7, 7}, "n7": {7, 7},
		"n8": {reused, reused}, "n9": {reused, reused}, "8": {8, 8}, "18": {0x18, 0x18},
		"N3": {unknown, 3}, "fd00:0::3": {unknown, 3}, "[fd00::1]:2380": {unknown, 1}, "/run/peer/": {unknown, 0xab},
		"n2": {several, several}, "cp3": {}, "n1,n3": {}, "171": {}, "0": {}, "": {},
	} {
		for i, loose := range []bool{false, true} {
			m, err := r.Find(present, word, loose)
			switch {
			case errors.Is(err, ErrUnknown):
				m.ID = unknown
			case errors.Is(err, ErrReused):
				m.ID = reused
			case err != nil:
				m.ID = several
			}
			if m.ID != want[i] {
				t.Errorf("%q, loose: %t: got %x, %v; want %x", word, loose, m.ID, err, want[i])
			}
		}
	}
	if one, eight := r.Word(present, member(1)), r.Word(present, member(8)); one != "n1" || eight != "8" {
		t.Errorf("the words are %q and %q", one, eight)
	}
	if m, err := (Roster{}).Find(present, "n2", false); m.ID != 2 {
		t.Errorf("without a roster: %v, %v", m, err)
	}
}

// TestCompare: a list has named the members 1 to 3, and somebody has added 4 by hand.
func TestCompare(t *testing.T) {
	for _, tt := range []struct {
		present, list []uint64
		want          string
	}{
		{[]uint64{1, 2, 3}, []uint64{1, 2, 3}, "size 3, changes false, complete true, surplus [], unknown []"},
		{[]uint64{1, 2, 3}, []uint64{1, 2, 3, 5, 6}, "size 5, changes true, complete false, surplus [], unknown []"},
		{[]uint64{1, 2, 3}, []uint64{1, 2}, "size 2, changes true, complete true, surplus [3], unknown []"},
		{[]uint64{1, 2, 3}, []uint64{1, 2, 5}, "size 3, changes false, complete false, surplus [3], unknown []"},
		{[]uint64{1, 2, 3, 4}, []uint64{1, 2, 4}, "size 3, changes true, complete true, surplus [3], unknown []"},
		{[]uint64{1, 2, 3, 4}, []uint64{1, 2}, "size 0, changes false, complete false, surplus [], unknown [4]"},
	} {
		r := Beginning{Members: members(1, 2, 3), List: 3}.First().Follow(members(tt.present...))
		var urls []string
		for _, m := range members(tt.list...) {
			urls = append(urls, m.PeerURLs...)
		}
		l := r.Compare(members(tt.present...), tt.present, urls, len(urls))
		got := fmt.Sprintf("size %d, changes %t, complete %t, surplus %v, unknown %v",
			l.Size, l.Changes, l.Complete, idsOf(l.Surplus), idsOf(l.Unknown))
		if got != tt.want {
			t.Errorf("%v in %v: %s", tt.list, tt.present, got)
		}
	}
	joining := append(members(1), clusterspec.Member{ID: 2, PeerURLs: member(2).PeerURLs, Learner: true})
	urls := slices.Concat(member(1).PeerURLs, member(2).PeerURLs)
	if (Beginning{Members: joining}).First().Compare(joining, []uint64{1, 2}, urls, 2).Complete {
		t.Error("a learner completes a list")
	}
	if (Beginning{Members: members(1, 2)}).First().Compare(members(1, 2), []uint64{1}, urls, 2).Complete {
		t.Error("a voter that is down completes a list")
	}
	if (Roster{}).Compare(joining, nil, urls, 2).Changes {
		t.Error("a list changes a cluster without a roster")
	}
}

func idsOf(all []clusterspec.Member) (ids []uint64) {
	for _, m := range all {
		ids = append(ids, m.ID)
	}
	return ids
}

// TestFormat pins format 1. The checksum of a mark fails unless a roster is written as it was read.
func TestFormat(t *testing.T) {
	const stored = `{"format":1,"version":7,"size":3,"machines":[{"id":2,"name":"n","peerURLs":["https://a:2380"],` +
		`"hardware":{"dir":"/data","host":"n","id":"m","adapters":["a"]},"setting":3,"listed":true,` +
		`"node":{"name":"cp","created":5,"ips":["10.0.0.1"]},"was":1,"returned":"2027-01-02T03:04:05Z",` +
		`"left":"removed","diverged":true,"since":"2027-01-03T03:04:05Z","refused":"2027-01-04T03:04:05Z"}]}`
	var r Roster
	testaid.Must(t, json.Unmarshal([]byte(stored), &r))
	if again, _ := json.Marshal(r); string(again) != stored || r.Machine(2).Left != Declared {
		t.Errorf("the format has changed: %s", again)
	}
}
