// Package lookup keeps a slow name server out of keelson's timeouts. Each name server that is down
// delays a lookup by 5 s, which is longer than most of them.
//
// A lookup continues after its caller has given up. While lookups of a name are slow, they are
// repeated in the background, and callers get the latest answer at once. So only the first lookup
// is slow, and code that gets no second attempt calls Await before its timeout begins.
package lookup

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// Timeout limits one lookup.
	Timeout = time.Minute

	slow   = 500 * time.Millisecond
	unused = time.Hour // after this time without a caller, a slow name is forgotten
)

// resolver shares the lookups of each name.
type resolver struct {
	lookup func(ctx context.Context, host string) ([]string, error)

	mu    sync.Mutex
	names map[string]*name // mu; those that are being looked up
}

type name struct {
	answered chan struct{} // closed after the first lookup

	addresses []string  // resolver.mu
	err       error     // resolver.mu
	asked     time.Time // resolver.mu
}

var system = &resolver{names: map[string]*name{}, lookup: func(ctx context.Context, host string) ([]string, error) {
	return net.DefaultResolver.LookupHost(ctx, host)
}}

// Host returns the addresses of host. Its errors are *net.DNSError, also if ctx ends.
func Host(ctx context.Context, host string) ([]string, error) { return system.host(ctx, host) }

// Await looks up the hosts of these host:port addresses, and ignores socket paths.
// It fails only if none can be reached, because all lookups have timed out. Other errors recur when the caller connects.
func Await(ctx context.Context, addresses ...string) error { return system.await(ctx, addresses) }

func (r *resolver) await(ctx context.Context, addresses []string) error {
	errs := make([]error, len(addresses))
	var lookups sync.WaitGroup
	for i, address := range addresses {
		host, _, err := net.SplitHostPort(address)
		if err == nil {
			lookups.Go(func() { _, errs[i] = r.host(ctx, host) })
		}
	}
	lookups.Wait()
	for _, err := range errs {
		if dns, ok := errors.AsType[*net.DNSError](err); !ok || !dns.IsTimeout {
			return nil
		}
	}
	return errors.Join(errs...)
}

func (r *resolver) host(ctx context.Context, host string) ([]string, error) {
	if _, err := netip.ParseAddr(host); err == nil {
		return []string{host}, nil
	}
	r.mu.Lock()
	n := r.names[host]
	if n == nil {
		n = &name{answered: make(chan struct{})}
		r.names[host] = n
		go r.repeat(host, n) // nobody waits for it, as for the goroutines of Go's resolver
	}
	n.asked = time.Now()
	r.mu.Unlock()
	select {
	case <-n.answered:
	case <-ctx.Done():
		return nil, &net.DNSError{Name: host, Err: "the name server did not answer in time", IsTimeout: true, UnwrapErr: ctx.Err()}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(n.addresses), n.err
}

// repeat looks host up until that is fast, or nobody needs it.
func (r *resolver) repeat(host string, n *name) {
	answered := sync.OnceFunc(func() { close(n.answered) })
	for again := true; again; {
		began := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), Timeout)
		addresses, err := r.lookup(ctx, host)
		cancel()
		r.mu.Lock()
		n.addresses, n.err = addresses, err
		again = time.Since(began) >= slow && time.Since(n.asked) < unused
		if !again {
			delete(r.names, host)
		}
		r.mu.Unlock()
		answered()
	}
}
