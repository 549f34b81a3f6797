package past

import (
	"context"
	"fmt"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/keelson-io/keelson/internal/history/historypb"
	"github.com/keelson-io/keelson/internal/snapshot/remote"
	"github.com/keelson-io/keelson/internal/testaid"
)

// valueCounter counts the values that a history sends.
type valueCounter struct {
	grpc.ClientStream
	values *int
}

func (c valueCounter) RecvMsg(m any) error {
	err := c.ClientStream.RecvMsg(m)
	if resp, ok := m.(*historypb.VersionsResponse); ok {
		for _, v := range resp.Versions {
			*c.values += min(len(v.Value), 1)
		}
	}
	return err
}

// TestScatteredKeys: a selection of more runs than a request takes costs few requests, and few values of other keys.
func TestScatteredKeys(t *testing.T) {
	const keys, selected = 6000, 1201 // every other one of the first keys, and the last one
	ctx, c := t.Context(), dial(t, begin(t, withHistory(testaid.ShortDir(t), "a")))
	t.Cleanup(func() { _ = c.Close() })
	var written int64
	for first := 0; first < keys; first += 100 {
		var puts []clientv3.Op
		for i := range 100 {
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("/k/%04d", first+i), "value"))
		}
		resp, err := c.Txn(ctx).Then(puts...).Commit()
		testaid.Must(t, err)
		written = resp.Header.Revision
	}
	put(t, c, "/last", "value")
	_, err := c.Compact(ctx, written+1, clientv3.WithCompactPhysical())
	testaid.Must(t, err)

	var requests, values int
	unary := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, f grpc.UnaryInvoker, o ...grpc.CallOption) error {
		requests++
		return f(ctx, method, req, reply, cc, o...)
	}
	stream := func(ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, f grpc.Streamer, o ...grpc.CallOption) (
		grpc.ClientStream, error,
	) {
		s, err := f(ctx, d, cc, method, o...)
		return valueCounter{s, &values}, err
	}
	options := []grpc.DialOption{grpc.WithChainUnaryInterceptor(unary), grpc.WithChainStreamInterceptor(stream)}
	client, err := clientv3.New(clientv3.Config{Endpoints: c.Endpoints(), DialOptions: options})
	testaid.Must(t, err)
	r, err := OpenServer(ctx, client, remote.ReadOptions{})
	testaid.Must(t, err)
	defer func() { testaid.Must(t, r.Close()) }()
	sel := In(Prefix("/k/"))
	sel.Match = func(key []byte) bool {
		early, even := string(key) < "/k/2400", key[len(key)-1]%2 == 0
		return early && even || string(key) == "/k/5999"
	}
	for _, q := range []struct {
		name             string
		ask              func(fn func(*Version) error) error
		requests, values int
	}{
		{"the current keys", func(fn func(*Version) error) error { return r.Live(ctx, sel, 0, fn) }, 30, 0},
		{"the same keys again", func(fn func(*Version) error) error { return r.Live(ctx, sel, 0, fn) }, 19, 0},
		{"an earlier state", func(fn func(*Version) error) error { return r.Live(ctx, sel, written, fn) }, 0, selected},
		{"all versions", func(fn func(*Version) error) error { return r.Versions(ctx, sel, fn) }, 0, 2*selected - maxRuns},
	} {
		found := 0
		requests, values = 0, 0
		testaid.Must(t, q.ask(func(*Version) error {
			found++
			return nil
		}))
		if found != selected || requests > q.requests || values > q.values {
			t.Errorf("%s: %d keys take %d ranges and %d values of the history, want %d, and at most %d and %d",
				q.name, found, requests, values, selected, q.requests, q.values)
		}
	}
}
