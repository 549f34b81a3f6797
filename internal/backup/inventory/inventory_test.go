package inventory

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

const idA, idB, idC = "00000000000000aa", "00000000000000bb", "00000000000000cc"

func day(n int) time.Time { return time.Date(2026, 1, n, 0, 0, 0, 0, time.UTC) }

func listing(entries ...any) Inventory {
	var names []string
	for _, e := range entries {
		names = append(names, fmt.Sprint(e))
	}
	return Parse(slices.Values(names))
}

var (
	first, second = Snapshot{idA, 10, day(1)}, Snapshot{idA, 20, day(2)}
	forked        = Snapshot{idA, 15, day(3)} // after --force-new-cluster on a node that was behind
	other         = Snapshot{idC, 5, day(3)}
	none          Snapshot
)

func TestDataAndEncryption(t *testing.T) {
	for name, c := range map[string]struct {
		inv             Inventory
		data, encrypted bool
	}{
		"nothing":               {listing(), false, false},
		"other files":           {listing("notes.age", "keelson-probe", "timeline-00000001"), false, false},
		"an empty store":        {listing(Snapshot{idA, 1, day(1)}), false, false},
		"plain":                 {listing(first), true, false},
		"encrypted":             {listing(first.String() + ".age"), true, true},
		"a plain one is newer":  {listing(first.String()+".age", other), true, true},
		"unconfirmed":           {listing(first.Unconfirmed()), false, false},
		"unconfirmed encrypted": {listing(first.Unconfirmed() + ".age"), false, true},
	} {
		if c.inv.HasData() != c.data || c.inv.Encrypted != c.encrypted {
			t.Errorf("%s: data %t, encrypted %t", name, c.inv.HasData(), c.inv.Encrypted)
		}
	}
}

func TestNewest(t *testing.T) {
	for name, c := range map[string]struct {
		inv           Inventory
		newest, rival Snapshot
	}{
		"one history":     {listing(second, first), second, none},
		"too early":       {listing(second).Until(day(1)), none, none},
		"two histories":   {listing(forked, second).Until(time.Time{}), second, forked},
		"before the fork": {listing(forked, second).Until(day(2)), second, none},
		"two stores":      {listing(second, other), second, other},
		"unconfirmed":     {listing(first, other.Unconfirmed()), first, none},
	} {
		if newest, rival := c.inv.Newest(); newest != c.newest || rival != c.rival {
			t.Errorf("%s: %s, with the rival %s", name, newest, rival)
		}
	}
}

func TestNewerThan(t *testing.T) {
	inv := listing(first, second.String()+".age", forked)
	for state, want := range map[Snapshot]string{first: second.String() + ".age", second: "", {idA, 12, day(2)}: forked.String(), other: ""} {
		if got := inv.NewerThan(state.Revision, state.Time); got != want {
			t.Errorf("after %s: %q, want %q", state, got, want)
		}
	}
}

// Released versions have stored markers in these forms.
const (
	ownsA    = ".keelson-" + idA + ".owner-ca978112ca1bbdca"
	ownsB    = ".keelson-" + idB + ".owner-ca978112ca1bbdca"
	ownsC    = ".keelson-" + idC + ".owner-ca978112ca1bbdca"
	bFollows = ".keelson-" + idB + ".follows-keelson-" + idA + "-20-20260102T000000Z"
)

func TestJudge(t *testing.T) {
	fresh, aged := Data{ID: idB, Server: "a", Began: day(5)}, Data{ID: idB, Server: "a", Oldest: day(9)}
	for name, c := range map[string]struct {
		inv                 Inventory
		data                Data
		lost, forked, again Snapshot
	}{
		"first start":              {listing(), fresh, none, none, none},
		"lost disk":                {listing(first, second, ownsA), fresh, second, none, none},
		"no owner marker":          {listing(second), fresh, second, none, none},
		"another server's":         {listing(second, ownsA), Data{ID: idB, Server: "b", Empty: true}, none, none, none},
		"empty, with a slow clock": {listing(second), Data{ID: idB, Empty: true, Began: day(1)}, second, none, none},
		"established data":         {listing(second), aged, none, none, none},
		"a marker remembers":       {listing(second, bFollows), aged, second, none, none},
		"the process remembers":    {listing(second), Data{ID: idB, Follows: []Snapshot{second}}, second, none, none},
		"moved away":               {listing(bFollows), aged, none, none, none},
		"restored":                 {listing(second, bFollows), Data{ID: idB, Restored: true}, none, none, none},
		"its server still runs":    {listing(second, Snapshot{idA, 30, day(6)}, bFollows), aged, none, none, none},
		"lost under the same ID":   {listing(second), Data{ID: idA, Began: day(5)}, second, none, none},
		"back under the same ID":   {listing(second), Data{ID: idA, Oldest: day(1), Follows: []Snapshot{second}}, none, none, none},
		"two histories":            {listing(second, forked), fresh, second, forked, none},
		"second loss":              {listing(second, other.Unconfirmed(), ownsC), fresh, second, none, other},
		"another server's loss":    {listing(second, other.Unconfirmed()), fresh, second, none, none},
	} {
		if v := c.inv.Judge(c.data); v.Lost != c.lost || v.Forked != c.forked || v.LostAgain != c.again {
			t.Errorf("%s: %+v", name, v)
		}
	}
	if got := listing(second).Judge(fresh).Markers; !slices.Equal(got, []string{ownsB, bFollows}) {
		t.Errorf("new markers: %q", got)
	}
	if got := listing(second, ownsB, bFollows).Judge(fresh).Markers; len(got) > 0 {
		t.Errorf("stored again: %q", got)
	}
}
