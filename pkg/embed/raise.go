package embed

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/auth"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/eventlog/bump"
)

const raisePause = 100 * time.Millisecond

// finishRaise raises the revision if a restore has left that to the cluster. Each node tries until the leader has done it.
func (g *generation) finishRaise(ctx context.Context) {
	ctx = auth.Internal(ctx)
	for ; ctx.Err() == nil; jobs.Sleep(ctx, raisePause) {
		found, err := g.store.Range(ctx, &pb.RangeRequest{Key: []byte(bump.Key), Serializable: true, CountOnly: true})
		if err != nil || found.Count == 0 { // counting fails only when the generation ends
			return
		}
		if leads, _ := g.data.Leads(); leads && g.store.Raise(ctx, found.Header.Revision, bump.ByClock()) == nil {
			raised, _ := g.store.Revision()
			g.backend.log.WithField("revision", raised).Info("the restored cluster has raised its revision above those of earlier restores")
		}
	}
}
