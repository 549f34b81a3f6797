package raftpeer

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/system"
	"github.com/keelson-io/keelson/internal/net/dialing"
)

// route makes the connections to one node, and closes one that leads to the node's former address.
// Pods can inherit each other's addresses while DNS is out of date. The wrong node then refuses
// every stream but keeps the connection, so gRPC would never resolve the name again.
type route struct {
	from   system.Host
	lookup lookupFunc
	last   atomic.Pointer[dialed] // nil if the last attempt failed
	doubts chan struct{}
}

// lookupFunc is lookup.Host, except in tests.
type lookupFunc func(ctx context.Context, host string) ([]string, error)

type dialed struct {
	conn    net.Conn
	address string
}

func (r *route) connect(ctx context.Context, address string) (net.Conn, error) {
	r.last.Store(nil)
	conn, err := dialing.Connect(ctx, r.from, address)
	if err == nil {
		r.last.Store(&dialed{conn, address})
	}
	return conn, err
}

// doubt reports that a stream has failed. It does not block.
func (r *route) doubt() {
	select {
	case r.doubts <- struct{}{}:
	default:
	}
}

// watch checks the connection after each doubt, at most once a second, until ctx ends.
func (r *route) watch(ctx context.Context) {
	for {
		select {
		case <-r.doubts:
		case <-ctx.Done():
			return
		}
		if last := r.last.Load(); last != nil && r.moved(ctx, last) {
			_ = last.conn.Close() // gRPC notices, and connects again
		}
		if !jobs.Sleep(ctx, time.Second) {
			return
		}
	}
}

// moved reports whether the name that was dialed now leads only to other addresses.
func (r *route) moved(ctx context.Context, last *dialed) bool {
	remote, tcp := last.conn.RemoteAddr().(*net.TCPAddr)
	host, _, _ := net.SplitHostPort(last.address) // it has been dialed
	if !tcp || net.ParseIP(host) != nil {
		return false
	}
	ips, err := r.lookup(ctx, host)
	return err == nil && !slices.ContainsFunc(ips, func(ip string) bool {
		parsed := net.ParseIP(ip) // nil for an address with a zone
		return parsed == nil || parsed.Equal(remote.IP)
	})
}
