package witnessbucket

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"
)

const (
	// idleTimeout keeps a connection for the requests of one failover, and no longer. A firewall
	// may forget an idle one silently, and the next failover would wait for its time limit.
	idleTimeout = 500 * time.Millisecond

	// lookupPatience is how long a connection by name has before the last address is also tried.
	lookupPatience = 200 * time.Millisecond
)

// resolved has, by host name, the net.IP of the last connection to a bucket.
var resolved sync.Map

// hasten adjusts a transport for requests that are rare and urgent.
func hasten(t *http.Transport) {
	t.IdleConnTimeout = idleTimeout
	t.DialContext = (&dialer{dial: t.DialContext}).connect
}

// dialer falls back on a name's last address while its lookup is slow or fails. The first name
// server may be the machine that has just failed, which adds 5 s to each lookup.
type dialer struct {
	dial func(ctx context.Context, network, address string) (net.Conn, error) // has a time limit
	last sync.Map                                                             // ip:port by host:port
}

func (d *dialer) connect(ctx context.Context, network, address string) (net.Conn, error) {
	type result struct {
		conn net.Conn
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	byName, byAddress := make(chan result), make(chan result)
	try := func(to string, out chan<- result) {
		conn, err := d.dial(context.WithoutCancel(ctx), network, to) // a late lookup still updates the address
		if err == nil && out == byName {
			d.last.Store(address, conn.RemoteAddr().String())
			if remote, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
				host, _, _ := net.SplitHostPort(address) // the dial has accepted it
				resolved.Store(host, remote.IP)
			}
		}
		select {
		case out <- result{conn, err}:
		case <-ctx.Done():
			if err == nil {
				_ = conn.Close() // unused
			}
		}
	}
	known, _ := d.last.Load(address)
	last, _ := known.(string)
	var fallback <-chan time.Time
	pending := 1
	if last != "" && last != address {
		fallback, pending = time.After(lookupPatience), 2
	}
	go try(address, byName)
	var failure error
	for pending > 0 {
		select {
		case <-fallback:
			go try(last, byAddress)
		case r := <-byName:
			if dns, ok := errors.AsType[*net.DNSError](r.err); !ok || dns.IsNotFound {
				return r.conn, r.err
			}
			failure = r.err
			pending--
		case r := <-byAddress:
			if r.err == nil {
				return r.conn, nil
			}
			pending--
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return nil, failure
}
