package remote

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/waiting"
)

// ErrNoLeader: a server answers, but cannot confirm that its data is current.
var ErrNoLeader = errors.New("no leader (the cluster has no majority, or the server cannot reach its database)")

// ErrNoLocalData means that a server without a leader cannot answer from its own data either.
var ErrNoLocalData = errors.New("the server has no local copy of this data, and cannot use its database: keelson status names the cause; " +
	"if the database is only read-only, read from its URL instead of the server")

// Connect returns a client of one of the endpoints: the first that has a leader. If none
// has one within patience, it takes the one with the newest data and returns leader=false.
// Only serializable reads work there. A login needs a leader, so such a client is not
// logged in; if the server requires that, the error is ErrNoLeader.
func Connect(ctx context.Context, c Config, patience time.Duration) (client *clientv3.Client, leader bool, err error) {
	best, err := c.choose(ctx, patience)
	if err != nil {
		return nil, false, err
	}
	leader = best.leader || best.learner // a learner refuses requests itself, with the reason
	if c.Endpoints = []string{best.endpoint}; !leader {
		c.User, c.Password = "", ""
	}
	client, err = c.login(ctx, !leader)
	if !leader && errors.Is(err, rpctypes.ErrUserEmpty) {
		err = fmt.Errorf("%w, and a login with a password needs one", ErrNoLeader)
	}
	if err != nil {
		return nil, false, fmt.Errorf("%s: %w", best.endpoint, err)
	}
	return client, leader, nil
}

// candidate is the state of an endpoint.
type candidate struct {
	endpoint string
	leader   bool
	revision int64 // 0 if it needs a login
	learner  bool
	err      error // why it cannot be used
}

// choose probes all endpoints at once.
func (c Config) choose(ctx context.Context, patience time.Duration) (best candidate, err error) {
	var probes sync.WaitGroup
	defer probes.Wait()
	probing, cancel := context.WithCancel(ctx)
	defer cancel()
	found := make(chan candidate, len(c.Endpoints))
	for _, endpoint := range c.Endpoints {
		probes.Go(func() { found <- c.probe(probing, endpoint, patience) })
	}
	for range c.Endpoints {
		switch one := <-found; {
		case one.err != nil:
			err = errors.Join(err, fmt.Errorf("%s: %w", one.endpoint, one.err))
		case one.leader:
			return one, nil
		case best.endpoint == "" || best.learner || !one.learner && one.revision > best.revision:
			best = one
		}
	}
	if best.endpoint != "" {
		return best, ctx.Err()
	}
	if err == nil {
		err = errors.New("no endpoint is given")
	}
	return best, err
}

func (c Config) probe(ctx context.Context, endpoint string, patience time.Duration) (one candidate) {
	c.Endpoints, one.endpoint = []string{endpoint}, endpoint
	client, revision, err := c.reach(ctx)
	if one.revision, one.err = revision, err; err != nil {
		return one
	}
	defer func() { one.err = errors.Join(one.err, client.Close()) }()
	defer waiting.For(ctx, endpoint+", which is busy or has "+ErrNoLeader.Error()).End()
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, max(patience, c.dialTimeout())) // a slow answer is not a missing leader
	defer cancel()
	for {
		err := Confirm(ctx, client)
		one.leader, one.learner = err == nil, errors.Is(err, rpctypes.ErrGRPCNotSupportedForLearner)
		if !errors.Is(err, ErrNoLeader) || time.Since(began) >= patience {
			return one
		}
		if !jobs.Sleep(ctx, retryEvery) {
			return one
		}
	}
}

// Confirm makes one linearizable read, which needs no rights: servers look for a leader
// before they refuse a caller. The error is ErrNoLeader if the server is unavailable, or
// does not answer before ctx ends.
func Confirm(ctx context.Context, client *clientv3.Client) error {
	_, err := pb.NewKVClient(client.ActiveConnection()).Range(clientv3.WithRequireLeader(ctx), &pb.RangeRequest{Key: []byte{0}})
	switch code := status.Code(err); {
	case errors.Is(err, rpctypes.ErrGRPCNotSupportedForLearner):
		return err
	case code == codes.Unavailable, code == codes.DeadlineExceeded, err != nil && ctx.Err() != nil:
		return ErrNoLeader
	}
	return nil
}
