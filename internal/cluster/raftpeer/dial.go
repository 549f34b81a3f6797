package raftpeer

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
)

// dial returns a connection to the first of addresses, each host:port or
// unix:path, that answers. It does not block.
func dial(addresses []string, creds *recordingCreds, opts ...grpc.DialOption) (*grpc.ClientConn, error) {
	state := resolver.State{}
	for _, address := range addresses {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: address, ServerName: serverName(address)})
	}
	names := manual.NewBuilderWithScheme("node")
	names.InitialState(state)
	return grpc.NewClient(names.Scheme()+":///node", append([]grpc.DialOption{
		grpc.WithResolvers(names), grpc.WithContextDialer(connect), grpc.WithTransportCredentials(creds),
	}, opts...)...)
}

// serverName returns the name or address that a node's certificate must have.
func serverName(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil && !strings.HasPrefix(address, "unix:") {
		return host
	}
	return "localhost"
}

// LookupTimeout limits the lookup of a name. Each name server that is down costs 5 s by default.
const LookupTimeout = 30 * time.Second

// dialer connects to nodes. If a lookup outlasts an attempt, it finishes that lookup for the next
// attempts, which would otherwise never get past a first name server that is down.
type dialer struct {
	net.Dialer
	lookup func(ctx context.Context, host string) ([]string, error)
	late   sync.Map // addresses by host, for LookupTimeout; nil while the lookup runs
}

var (
	defaultDialer = &dialer{lookup: net.DefaultResolver.LookupHost}
	connect       = defaultDialer.connect
)

// connect makes a connection to an address. Names are resolved each time, unless that is too slow.
func (d *dialer) connect(ctx context.Context, address string) (net.Conn, error) {
	if path, local := strings.CutPrefix(address, "unix:"); local {
		return d.DialContext(ctx, "unix", path)
	}
	host, port, _ := net.SplitHostPort(address) // DialContext reports a bad address
	known, _ := d.late.Load(host)
	if ips, _ := known.([]string); len(ips) > 0 {
		address = net.JoinHostPort(ips[rand.IntN(len(ips))], port) // not all may be reachable
	}
	conn, err := d.DialContext(ctx, "tcp", address)
	if dns, ok := errors.AsType[*net.DNSError](err); ok && (dns.IsTimeout || ctx.Err() != nil) {
		if _, running := d.late.LoadOrStore(host, nil); !running {
			go d.finishLookup(context.WithoutCancel(ctx), host) // nobody waits for it, as for the resolver's own
		}
	}
	return conn, err
}

func (d *dialer) finishLookup(ctx context.Context, host string) {
	ctx, cancel := context.WithTimeout(ctx, LookupTimeout)
	defer cancel()
	ips, err := d.lookup(ctx, host)
	if err != nil { // the next attempt tries again
		d.late.Delete(host)
		return
	}
	d.late.Store(host, ips)
	time.AfterFunc(LookupTimeout, func() { d.late.Delete(host) })
}
