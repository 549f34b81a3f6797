package cluster

import (
	"context"
	"crypto/rand"
	"fmt"
)

// restore gives the backup to an empty node that founds a cluster alone. Nodes that join get the data from it.
func (n *Node) restore(ctx context.Context) error {
	if n.cfg.Restore == nil || len(n.first) != 1 {
		return nil
	}
	if restored, err := n.cfg.Restore(ctx, *n.cfg, false); restored || err != nil {
		return err
	}
	return n.refuseEmpty(ctx, "this node has a database without data, and the backup has data: run keelson restore")
}

// restoreListed is restore for a node with --initial-cluster. That list may be older than the
// cluster's growth, and a restore beside the running members would serve stale data.
func (n *Node) restoreListed(ctx context.Context) error {
	if len(n.first) != 1 {
		return nil
	}
	if lost, err := n.lostData(ctx); !lost {
		return err
	}
	c := &newcomer{self: profile{Process: rand.Text(), PeerURLs: n.self.PeerURLs, Founding: true}}
	defer n.serveNewcomer(c)()
	if c.called(ctx, firstNodePause) {
		return n.errUsed(ctx)
	}
	return n.restore(ctx)
}

// lostData reports whether the node is empty although it has a backup to restore.
func (n *Node) lostData(ctx context.Context) (bool, error) {
	if n.cfg.Restore == nil {
		return false, nil
	}
	if hasData, err := n.hasData(ctx); hasData || err != nil {
		return false, err
	}
	return n.cfg.Restore(ctx, *n.cfg, true)
}

func (n *Node) refuseEmpty(ctx context.Context, why string) error {
	if lost, err := n.lostData(ctx); !lost {
		return err
	}
	return fmt.Errorf("--restore-if-empty: %s", why)
}
