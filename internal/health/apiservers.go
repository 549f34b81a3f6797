package health

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// APIServerSilence is the longest that a running kube-apiserver sends nothing. It renews its lease every 10 s,
// and may have to reconnect first. docs/auth.md states this time.
const APIServerSilence = 30 * time.Second

// JustStarted says why a server may not know all its kube-apiservers, and what to do.
func JustStarted(server string) string {
	return fmt.Sprintf("%s has just started: try again in %.0f seconds", server, APIServerSilence.Seconds())
}

// Identity is what a client's connection says about it.
type Identity struct {
	HasCertificate bool   `json:"has_certificate,omitempty"`
	CommonName     string `json:"common_name,omitempty"`
	NamesUser      bool   `json:"names_user,omitempty"` // its server has --client-cert-auth
}

// APIServer is a kube-apiserver that has recently used a server, while authentication is off.
type APIServer struct {
	Identity
	Key   string `json:"key"` // one that it needs
	Where string `json:"-"`   // "on NAME" if it uses another server
}

func (p *Reporter) addAPIServers(n *Node) {
	if p.APIServers != nil {
		n.APIServers, n.JustStarted = p.APIServers()
	}
}

// OtherAPIServers returns the kube-apiservers of the other servers. If some may be missing, doubt says why, and what to do.
// Those of a shared database are as recent as each instance's last report.
func (p *Reporter) OtherAPIServers(ctx context.Context) (all []APIServer, doubt string) {
	var others []Node
	if p.Members != nil {
		// A member without a name has never started.
		others = slices.DeleteFunc(p.askSettings(ctx), func(n Node) bool { return n.ID == p.Self.ID || n.Name == "" })
	}
	if p.Roster != nil {
		self := p.Self
		self.ID, _ = p.Roster().Self()
		instances, _ := p.Roster().Instances(ctx) // the write that follows reports a database that fails
		for _, in := range instances {
			if in.ID != self.ID {
				others = append(others, instanceNode(in, &self))
			}
		}
	}
	for _, n := range others {
		for _, client := range n.APIServers {
			client.Where = "on " + n.Label()
			all = append(all, client)
		}
		switch {
		case n.JustStarted, n.State == Unknown: // an instance publishes its facts only after some seconds
			doubt = JustStarted(n.Label())
		case n.State == Down && n.Role != Instance: // the entry of an instance can outlast it for good
			doubt = n.Label() + " does not answer: start it, or remove it from the cluster"
		}
	}
	return all, doubt
}
