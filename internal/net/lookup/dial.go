package lookup

import (
	"context"
	"net"
	"strings"
	"time"

	"github.com/keelson-io/keelson/internal/base/system"
)

// headStart is how long one address is tried alone, as in net.Dialer.
const headStart = 300 * time.Millisecond

// Dialer is like net.Dialer, and resolves names with Host.
type Dialer struct {
	From      system.Host
	Timeout   time.Duration // does not include the lookup
	KeepAlive time.Duration
}

// DialContext connects to the first of the host's addresses that answers.
func (d *Dialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := net.Dialer{Timeout: d.Timeout, KeepAlive: d.KeepAlive}
	host, port, err := net.SplitHostPort(address)
	if err != nil || host == "" || !strings.HasPrefix(network, "tcp") {
		return d.From.OS().Dial(ctx, dialer, network, address)
	}
	ips, err := Host(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	return dialAny(ctx, ips, func(ctx context.Context, ip string) (net.Conn, error) {
		return d.From.OS().Dial(ctx, dialer, network, net.JoinHostPort(ip, port))
	})
}

// dialAny tries the first of ips, and the rest once that has failed or used its head start.
func dialAny(ctx context.Context, ips []string, dial func(ctx context.Context, ip string) (net.Conn, error)) (net.Conn, error) {
	if len(ips) == 1 {
		return dial(ctx, ips[0])
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var first net.Conn
	var firstErr error
	done := make(chan struct{})
	go func() {
		defer close(done)
		first, firstErr = dial(ctx, ips[0])
		if firstErr == nil {
			cancel()
		}
	}()
	select {
	case <-done:
		if firstErr == nil {
			return first, nil
		}
	case <-time.After(headStart):
	}
	other, err := dialAny(ctx, ips[1:], dial)
	if err == nil {
		cancel()
	}
	<-done
	if err != nil {
		return first, firstErr
	}
	if firstErr == nil {
		_ = first.Close() // it was never used
	}
	return other, nil
}
