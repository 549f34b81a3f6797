package embed

import (
	"context"

	"github.com/keelson-io/keelson/internal/purge/purger"
)

func (b *backend) newPurgeServer() *purger.Server {
	s := &purger.Server{
		Log: b.log, Place: b.set.place, DataDir: b.set.DataDir, History: b.history, Backups: b.set.backups,
		Serving: b.servingPurger, Node: b.node, MemberID: b.memberID,
	}
	if n, ok := b.node.(hasPeers); ok {
		s.ControlConn = n.ControlConn
	}
	return s
}

func (b *backend) servingPurger(ctx context.Context) (*purger.Purger, error) {
	g, err := b.generation(ctx)
	if err != nil {
		return nil, err
	}
	return g.purger, nil
}
