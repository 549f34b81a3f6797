package embed

import (
	"context"

	"github.com/keelson-io/keelson/internal/purge/purger"
)

func (b *backend) newPurgeServer() *purger.Server {
	s := &purger.Server{
		Log: b.log, Place: b.set.place, DataDir: b.set.DataDir, History: b.history, Backups: b.set.backups,
		Serving: b.servingPurger, MemberID: b.memberID,
	}
	if b.node != nil { // a nil pointer would not make a nil interface
		s.Node = b.node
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
