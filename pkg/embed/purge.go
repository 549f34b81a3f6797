package embed

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/keelson-io/keelson/internal/backup/copies"
	"github.com/keelson-io/keelson/internal/backup/protection"
	"github.com/keelson-io/keelson/internal/migrate/takeover"
	"github.com/keelson-io/keelson/internal/purge"
	"github.com/keelson-io/keelson/internal/purge/purger"
)

func (b *backend) newPurgeServer() *purger.Server {
	s := &purger.Server{
		Log: b.log, Place: b.set.place, DataDir: b.set.DataDir, History: b.history, Backups: b.set.backups,
		Serving: b.servingPurger, MemberID: b.memberID, AddPredecessors: b.set.addPredecessors,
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

// addPredecessors implements purger.Server.AddPredecessors.
func (s *settings) addPredecessors(ctx context.Context, left copies.Left, purges purge.List) {
	for _, dir := range []string{s.DataDir, s.etcdDefaultDir} {
		if absolute, err := filepath.Abs(dir); dir != "" && err == nil {
			left.AddForeign(ctx, absolute, "member.before-keelson*", purges)
		}
	}
	for _, setting := range []protection.Setting{protection.Snapshots, protection.SnapshotDir, protection.Continuous} {
		if errors.Is(s.protection.Check(ctx, setting), protection.ErrLacking) {
			left["the backup of the former --"+string(setting)] = copies.Remains{
				Reason: "its location is unknown without that setting", Advice: "Follow the advice of keelson status, and purge again.",
			}
		}
	}
	left.AddMigrated(ctx, s.Host.Path(""), purges)
	if s.Kine == nil {
		return
	}
	if kine, err := takeover.Parse(s.Kine.Endpoint, takeover.Options(s.Kine.Database)); err == nil { // the start has parsed it
		kine.AddRemains(ctx, left, purges)
	}
}
