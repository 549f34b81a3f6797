package roster

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/advice"
	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/cluster/clusterspec"
)

// The refusals of Find.
const (
	ErrUnknown advice.Code = "no-such-member"
	ErrReused  advice.Code = "reused-name"
)

// Find returns the present or former member that has word as its ID, name, Node name or peer URL. With loose, a name in
// another case and a part of a URL count too. r need not exist.
//
// A word that also fits a member which a person has removed is refused, so a repeated command never removes another.
func (r Roster) Find(members []clusterspec.Member, word string, loose bool) (Machine, error) {
	r.Format = Format
	var choices []string
	var live []Machine
	var gone Machine
	for _, m := range r.Follow(members).Machines {
		if m.isLive() {
			choices = append(choices, fmt.Sprintf("%q (%x)", m.Name, m.ID))
		}
		switch {
		case m.HexID() == strings.TrimLeft(strings.ToLower(word), "0"):
			return m, nil
		case word == "" || !m.isNamed(word, loose):
		case m.isLive():
			live = append(live, m)
		case gone.Left != Declared || m.Left == Declared:
			gone = m
		}
	}
	switch {
	case len(live) == 0 && gone.ID == 0:
		return gone, ErrUnknown.Errorf("no present or former member is named %q: the choices are %s", word, strings.Join(choices, ", "))
	case len(live) == 0:
		return gone, nil
	case gone.Left == Declared:
		return gone, ErrReused.Errorf("%q was already removed at %s. To remove the later member with that name, use its ID %s",
			word, gone.Since.Format(time.RFC3339), hexIDs(live))
	case len(live) > 1:
		return Machine{}, fmt.Errorf("%d members are named %q: use the ID %s", len(live), word, hexIDs(live))
	}
	return live[0], nil
}

// Word returns what a person types to remove a member: its name, or its ID if Find would refuse that.
func (r Roster) Word(members []clusterspec.Member, m clusterspec.Member) string {
	if _, err := r.Find(members, m.Name, true); err != nil || strings.HasPrefix(m.Name, "-") {
		return Machine{ID: m.ID}.HexID()
	}
	return m.Name
}

func (m Machine) isNamed(word string, loose bool) bool {
	names := append([]string{m.Name, m.Node.Name}, m.PeerURLs...)
	isLike := func(name string) bool {
		return strings.EqualFold(name, word) || strings.HasSuffix(name, "://"+strings.TrimRight(word, "/"))
	}
	resembles := m.HasHost(word) || slices.ContainsFunc(names, isLike)
	return slices.Contains(names, word) || loose && resembles
}

// HasHost reports whether one of the peer URLs has this host name or IP address.
func (m Machine) HasHost(host string) bool {
	ip := net.ParseIP(host)
	return slices.ContainsFunc(m.PeerURLs, func(peer string) bool {
		u, err := url.Parse(peer)
		return err == nil && (strings.EqualFold(u.Hostname(), host) || ip != nil && ip.Equal(net.ParseIP(u.Hostname())))
	})
}

// HexID returns the member's ID as etcdctl writes it.
func (m Machine) HexID() string { return strconv.FormatUint(m.ID, 16) }

// Label names the machine for people.
func (m Machine) Label() string { return printable.Line(cmp.Or(m.Name, m.Node.Name, m.HexID())) }

func hexIDs(machines []Machine) string {
	var ids []string
	for _, m := range machines {
		ids = append(ids, m.HexID())
	}
	return strings.Join(ids, " or ")
}
