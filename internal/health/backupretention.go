package health

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/backup/protection"
)

// RetentionKey identifies a server across restarts. An instance of a shared database gets a new ID at each.
func (n *Node) RetentionKey() string {
	if n.Role != Instance && n.Role != Lessor {
		return n.ID
	}
	sum := sha256.Sum256(fmt.Appendln(nil, n.Name, n.Host, n.ClientURLs))
	return fmt.Sprintf("%.40s-%x", strings.Join(strings.Fields(n.Host), ""), sum[:4])
}

// retentionsOf returns what the nodes keep. A node speaks for itself. For a silent one, the
// longest retention counts that any other node remembers, or that before has.
func retentionsOf(nodes []Node, before protection.Kept) protection.Kept {
	kept := protection.Kept{}
	for _, n := range nodes {
		key := n.RetentionKey()
		if n.hasAnswered() {
			if n.Protection != nil {
				kept.Add(key, n.Protection.retention())
			}
			continue
		}
		kept.Add(key, before[key])
		for _, other := range nodes {
			if other.Protection != nil {
				kept.Add(key, other.Protection.Others[key])
			}
		}
	}
	return kept
}

// Running returns the RetentionKey of each instance of a shared database that has not left. One that has crashed may restart.
func (p *Reporter) Running(ctx context.Context) ([]string, error) {
	self, _ := p.Roster().Self()
	all, err := p.Roster().Instances(ctx)
	if err != nil {
		return nil, err
	}
	keys := []string{p.Self.RetentionKey()}
	for _, in := range all {
		switch n := instanceNode(in, &p.Self); {
		case in.ID == self:
		case n.State == Unknown:
			return nil, errors.New(n.Error)
		default:
			keys = append(keys, n.RetentionKey())
		}
	}
	return keys, nil
}

// judgeRetentions reports each server that has a shorter retention than another.
func (r *Report) judgeRetentions() {
	kept := retentionsOf(r.Nodes, nil)
	for i := range r.Nodes {
		n := &r.Nodes[i]
		if n.Protection == nil {
			continue
		}
		if n.Protection.Keeps == (protection.Retention{}) && n.Protection.retention().IsUnknown() && !r.shared() {
			r.Notes = append(r.Notes, n.Label()+" runs an older version, which does not report its retention, so the other nodes delete no backups.")
		}
		var reported []protection.Setting
		for _, other := range r.Nodes {
			longer, own := kept[other.RetentionKey()], n.Protection.Keeps
			for _, s := range longer.Exceeds(own) {
				if n.lacks(s) || slices.Contains(reported, s) {
					continue
				}
				reported = append(reported, s)
				r.add(CodeProtection, n,
					fmt.Sprintf("%s %s, but %s %s. A backup stays as long as any server would keep it.",
						n.Label(), own.Describe(s), other.Label(), longer.Describe(s)),
					"Give all servers the same --"+string(s)+" setting, and restart them one at a time.")
			}
		}
	}
	r.noteStoppedRetentions(kept)
}

// noteStoppedRetentions explains why the servers of a shared database keep more than they are told to.
func (r *Report) noteStoppedRetentions(listed protection.Kept) {
	via := r.Node(r.Via)
	if via == nil || via.Protection == nil || !r.shared() {
		return
	}
	for _, server := range via.Protection.Others.Servers() {
		longer := via.Protection.Others[server]
		_, isListed := listed[server]
		if by := longer.Exceeds(via.Protection.Keeps); by != nil && !isListed {
			r.Notes = append(r.Notes, fmt.Sprintf("The server %s is stopped, but its --%s still applies: it %s. "+
				"If it is gone for good, run keelson status --acknowledge.", server, by[0], longer.Describe(by[0])))
			return
		}
	}
}
