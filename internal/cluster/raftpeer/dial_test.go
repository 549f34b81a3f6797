package raftpeer

import (
	"context"
	"net"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

func TestLookupOutlastsAttempt(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	d := dialer{lookup: func(ctx context.Context, _ string) ([]string, error) { return []string{"127.0.0.1"}, ctx.Err() }}
	testaid.Eventually(t, "an attempt connects", func() bool {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		d.Resolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
			cancel() // the attempt ends while it waits for a name server
			return nil, context.Canceled
		}}
		conn, err := d.connect(ctx, "node.invalid:"+port)
		return err == nil && conn.Close() == nil
	})
}
