package cmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/pkg/drivers"
	"github.com/keelson-io/keelson/pkg/past"
	"github.com/keelson-io/keelson/pkg/snapshot/remote"
)

// electionPatience is how long commands that only show data wait for a leader before they
// read a server's local data. An ordinary election is over by then.
const electionPatience = 2 * time.Second

// What to do without a leader.
const (
	dataDirAdvice  = "to read this node's data anyway, use a client certificate that names a user, or stop the node and use --from=DATA-DIR"
	majorityAdvice = "start the other members; if they are lost for good, save this node's data with keelson snapshot save, and use that file, which may lack the latest writes"
)

// connect returns a client of one of the endpoints of p, if possible one with a leader.
func (a *accessFlags) connect(ctx context.Context, p place, second bool, patience time.Duration) (client *clientv3.Client, leader bool, err error) {
	c := a.reach(second)
	c.Endpoints = strings.Split(p.at, ",")
	return remote.Connect(ctx, c, patience)
}

// dial returns a client of a server that has a leader, for commands that write, or whose
// result must be current. The cluster gets three dial timeouts to elect one.
func (a *accessFlags) dial(ctx context.Context, p place, second bool) (*clientv3.Client, error) {
	client, leader, err := a.connect(ctx, p, second, 3*a.DialTimeout)
	switch {
	case errors.Is(err, remote.ErrNoLeader):
		return nil, fmt.Errorf("%w: start the other members, or stop this node and name its data directory instead", err)
	case err != nil:
		return nil, err
	case leader:
		return client, nil
	}
	err = fmt.Errorf("%s: %w: nothing was changed", p, remote.ErrNoLeader)
	if !second {
		err = fmt.Errorf("%w, since its data may be stale: %s", err, majorityAdvice)
	}
	return nil, errors.Join(err, client.Close())
}

// warnOfNodeData warns if a migration reads the data directory of a cluster node: only the
// cluster knows whether the node had all writes.
func warnOfNodeData(cmd *cobra.Command, from place) {
	if from.kind != placeData || from.directory() == "" {
		return
	}
	if drivers.IsNode(from.directory()) {
		warn(cmd, "%s belongs to a cluster node, so it may be stale: it lacks any writes that the other members accepted without it; if the cluster still runs, use its address instead", from)
	}
}

// session is a connection of a command that only shows data.
type session struct {
	*clientv3.Client
	remote.ReadOptions
	readable []past.Range // nil: the user may read all keys
}

// openSession connects to the server at p. If it has no leader, the session reads its local
// data.
func (o *objectFlags) openSession(ctx context.Context, p place, second bool, patience time.Duration) (*session, error) {
	client, leader, err := o.access.connect(ctx, p, second, patience)
	if errors.Is(err, remote.ErrNoLeader) {
		err = fmt.Errorf("%w; %s", err, dataDirAdvice)
	}
	if err != nil {
		return nil, err
	}
	s := &session{Client: client, ReadOptions: remote.ReadOptions{Serializable: !leader}}
	if err := s.findRights(ctx, o, second); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", p, err), client.Close())
	}
	return s, nil
}

// staleNotice marks what was read from a server without a leader.
func staleNotice(endpoint string) string {
	return fmt.Sprintf("%s has %s: showing its local data, which may be stale, without write times and retained history", endpoint, remote.ErrNoLeader)
}

// openServer returns a reader of the server at p, and tells the user about its limits.
func (o *objects) openServer(ctx context.Context, cmd *cobra.Command, p place, second bool) (past.Reader, error) {
	s, err := o.flags.openSession(ctx, p, second, o.patience)
	if err != nil {
		return nil, err
	}
	o.live = true
	if s.Serializable {
		o.notice(cmd, staleNotice(s.Endpoints()[0]))
		o.stale = true
	}
	r, err := past.OpenServer(ctx, s.Client, s.ReadOptions)
	if err != nil || s.readable == nil {
		return r, err
	}
	return &restricted{Reader: r, readable: s.readable, notify: func(text string) { o.notice(cmd, text) }}, nil
}

// notice warns that the result may be incomplete. A command prints each text once.
func (o *objects) notice(cmd *cobra.Command, text string) {
	o.notices = append(o.notices, text)
	if _, printed := o.flags.noticed.LoadOrStore(text, true); !printed {
		warn(cmd, "%s", text)
	}
}
