package health

import "context"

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
		n.APIServers = p.APIServers()
	}
}

// OtherAPIServers returns the kube-apiservers of the other servers that answer. Those of a shared database
// are as recent as each instance's last report.
func (p *Reporter) OtherAPIServers(ctx context.Context) (all []APIServer) {
	var others []Node
	if p.Members != nil {
		others = p.askSettings(ctx)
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
	}
	return all
}
