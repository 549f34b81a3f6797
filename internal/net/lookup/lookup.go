// Package lookup keeps a slow name server out of keelson's timeouts. Each name server that is down
// delays a lookup by 5 s, which is longer than most of them.
//
// A lookup continues after its caller has given up. While lookups of a name are slow, callers get its last
// good answer at once, and start a lookup for the next caller. So only the first lookup is slow, and code
// that gets no second attempt calls Await before its timeout begins. Without a caller, nothing is looked up.
package lookup

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/base/system"
)

const (
	// Timeout limits one lookup.
	Timeout = time.Minute

	slow       = 500 * time.Millisecond
	keepAnswer = time.Hour        // of a slow lookup
	keepError  = 10 * time.Second // long enough for the connection that follows Await
)

// resolver shares the lookups of each name.
type resolver struct {
	lookup func(ctx context.Context, host string) ([]string, error)

	mu    sync.Mutex
	names map[string]*name // mu; those that are slow, or being looked up
}

type name struct {
	answered chan struct{} // closed after the first lookup

	addresses []string  // resolver.mu
	err       error     // resolver.mu
	expires   time.Time // resolver.mu
	running   bool      // resolver.mu
}

var shared = &resolver{names: map[string]*name{}, lookup: system.LookupHost}

// Host returns the addresses of host. Its errors are *net.DNSError, also if ctx ends.
func Host(ctx context.Context, host string) ([]string, error) { return shared.host(ctx, host) }

// Await looks up the hosts of these host:port addresses, and ignores socket paths.
// It fails only if none can be reached, because all lookups have timed out. Other errors recur when the caller connects.
func Await(ctx context.Context, addresses ...string) error { return shared.await(ctx, addresses) }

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
	if strings.HasSuffix(strings.ToLower(strings.TrimSuffix(host, ".")), ".invalid") { // a placeholder, which never exists (RFC 6761)
		return nil, &net.DNSError{Name: host, Err: "no such host", IsNotFound: true}
	}
	r.mu.Lock()
	n := r.names[host]
	if n == nil || n.expired() {
		n = &name{answered: make(chan struct{})}
		r.names[host] = n
	}
	if !n.running {
		n.running = true
		go r.refresh(host, n) // nobody waits for it, as for the goroutines of Go's resolver
	}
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

func (n *name) expired() bool { return !n.running && time.Now().After(n.expires) }

// refresh looks host up once. Only the name server's word that the name is gone replaces a good answer with an error.
func (r *resolver) refresh(host string, n *name) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	addresses, err := r.lookup(ctx, host)
	dns, _ := errors.AsType[*net.DNSError](err)
	gone := dns != nil && dns.IsNotFound

	r.mu.Lock()
	defer r.mu.Unlock()
	if n.expires.IsZero() {
		close(n.answered)
	}
	n.running, n.expires = false, time.Now().Add(keepAnswer)
	if err != nil && !gone && n.addresses != nil {
		return
	}
	n.addresses, n.err = addresses, err
	if err != nil {
		n.expires = time.Now().Add(keepError)
	}
	if time.Since(began) < slow {
		delete(r.names, host)
	}
}
