package status

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cluster/departure"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/pkg/printable"
	"github.com/keelson-io/keelson/pkg/snapshot/remote"
)

// keepOut is the removal of a node that is no member. If the leader has just removed it for a deleted Node, it could rejoin.
func (m *removal) keepOut(ctx context.Context, r *health.Report) error {
	client, err := remote.Dial(ctx, m.configFor(r.Node(r.Via).Endpoint))
	if err != nil {
		return transient{err, true}
	}
	defer func() { _ = client.Close() }() // the outcome is known by then
	kv := pb.NewKVClient(client.ActiveConnection())
	keys, err := departure.ReturnKeys(ctx, departure.Remote{KV: kv}, m.name)
	switch name := printable.Line(m.name); {
	case err != nil:
		return transient{error: err}
	case len(keys) == 0:
		cli.Printf(m.cmd, "%s is not a member, so there is nothing to remove; the members are %s", name, labels(r.Nodes))
	case m.dryRun:
		cli.Printf(m.cmd, "would keep %s out, which was removed with its Node; nothing was changed", name)
	default:
		for _, key := range keys {
			if _, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(key)}); err != nil {
				return transient{error: err}
			}
		}
		cli.Printf(m.cmd, "%s was removed with its Node, and now stays out even if it starts again", name)
	}
	return nil
}
