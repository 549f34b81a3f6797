package simulation

import (
	"cmp"
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/system"
)

// keepAliveTime is how long TCP takes to give up on a peer that has lost power.
const keepAliveTime = 150 * time.Second

// network connects adapters in memory, and fails as TCP does: a broken link delays bytes, a dead process resets its connections,
// and a machine without power says nothing.
type network struct {
	delay time.Duration // between two adapters

	mu       sync.Mutex // guards all that belongs to the network
	adapters map[netip.Addr]*adapter
	cuts     map[[2]*adapter]int
	conns    map[*conn]bool
	ports    uint16
}

// adapter is a machine's place in the network.
type adapter struct {
	ip        netip.Addr // invalid without power
	listeners map[string]*listener
}

// sockets are those of one process.
type sockets struct {
	net     *network
	adapter *adapter
	dead    bool
}

func newNetwork(delay time.Duration) *network {
	return &network{delay: delay, adapters: map[netip.Addr]*adapter{}, cuts: map[[2]*adapter]int{}, conns: map[*conn]bool{}, ports: 32768}
}

func newAdapter() *adapter { return &adapter{listeners: map[string]*listener{}} }

// change applies fn, and lets all readers look again.
func (n *network) change(fn func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	fn()
	for c := range n.conns {
		c.changed.Broadcast()
	}
}

// plug gives an adapter an address. Whoever is still connected to that address gets a reset.
func (n *network) plug(a *adapter, ip netip.Addr) {
	n.change(func() {
		a.ip, n.adapters[ip] = ip, a
		for c := range n.conns {
			if c.orphaned && c.remote.(*net.TCPAddr).AddrPort().Addr() == ip {
				c.reset = true
			}
		}
	})
}

// unplug takes an adapter away without a word to its peers.
func (n *network) unplug(a *adapter) {
	n.change(func() {
		delete(n.adapters, a.ip)
		a.ip = netip.Addr{}
		for c := range n.conns {
			if c.peer.owner.adapter == a && c.owner.adapter != a && !c.orphaned {
				c.orphaned = true
				time.AfterFunc(keepAliveTime, func() { n.change(func() { c.reset = true }) })
			}
		}
	})
}

// cut breaks the links between two groups until heal is called.
func (n *network) cut(some, others []*adapter) (heal func()) {
	add := func(count int) {
		n.change(func() {
			for _, a := range some {
				for _, b := range others {
					n.cuts[[2]*adapter{a, b}] += count
					n.cuts[[2]*adapter{b, a}] += count
				}
			}
		})
	}
	add(1)
	return func() { add(-1) }
}

func (n *network) linked(a, b *adapter) bool { return a == b || n.cuts[[2]*adapter{a, b}] == 0 }

// kill closes the sockets, and lets the process open no others.
func (s *sockets) kill() {
	s.net.change(func() {
		s.dead = true
		for _, l := range s.adapter.listeners {
			if l.owner == s {
				l.close()
			}
		}
		for c := range s.net.conns {
			if c.owner == s {
				c.close()
			}
		}
	})
}

func socketError(op, network string, errno syscall.Errno) error {
	return &net.OpError{Op: op, Net: network, Err: os.NewSyscallError(op, errno)}
}

// Addresses implements system.OS.
func (s *sockets) Addresses() ([]net.Addr, error) {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	return []net.Addr{
		&net.IPNet{IP: net.IPv4(127, 0, 0, 1), Mask: net.CIDRMask(8, 32)},
		&net.IPNet{IP: net.ParseIP(s.adapter.ip.String()), Mask: net.CIDRMask(24, 32)},
	}, nil
}

// ListenPacket implements system.OS. Only nodes that share a machine need it.
func (s *sockets) ListenPacket(_ context.Context, network, _ string) (net.PacketConn, error) {
	return nil, socketError("listen", network, syscall.EPROTONOSUPPORT)
}

// Listen implements system.OS. A unix socket gets a real file, because servers and commands look at it.
func (s *sockets) Listen(_ context.Context, _ net.ListenConfig, network, address string) (system.Listener, error) {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	l := &listener{owner: s, addr: &net.UnixAddr{Net: network, Name: address}, changed: sync.NewCond(&s.net.mu)}
	if network == "tcp" {
		at := netip.MustParseAddrPort(address)
		if !at.Addr().IsLoopback() && at.Addr() != s.adapter.ip {
			return nil, socketError("listen", network, syscall.EADDRNOTAVAIL)
		}
		l.addr = net.TCPAddrFromAddrPort(at)
	}
	if s.dead || s.adapter.listeners[address] != nil {
		return nil, socketError("listen", network, syscall.EADDRINUSE)
	}
	if network == "unix" {
		if err := makeSocketFile(address); err != nil {
			return nil, err
		}
	}
	s.adapter.listeners[address] = l
	return l, nil
}

// makeSocketFile leaves a real socket at path, on which nothing listens.
func makeSocketFile(path string) error {
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return err
	}
	defer syscall.Close(fd)
	return syscall.Bind(fd, &syscall.SockaddrUnix{Name: path})
}

// Dial implements system.OS.
func (s *sockets) Dial(ctx context.Context, d net.Dialer, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(d.Timeout, 2*time.Minute))
	defer cancel()
	for {
		c, err := s.connect(network, address)
		if err != nil {
			return nil, err
		}
		if c != nil {
			return c, nil
		}
		if !jobs.Sleep(ctx, time.Second) { // until the next SYN
			return nil, &net.OpError{Op: "dial", Net: network, Err: os.ErrDeadlineExceeded}
		}
	}
}

// connect returns neither a connection nor an error if nothing answers.
func (s *sockets) connect(network, address string) (*conn, error) {
	n := s.net
	n.mu.Lock()
	defer n.mu.Unlock()
	c := &conn{owner: s, local: &net.UnixAddr{Net: network}, changed: sync.NewCond(&n.mu)}
	target := s.adapter
	switch at, _ := netip.ParseAddrPort(address); {
	case s.dead:
		return nil, socketError("dial", network, syscall.ENETDOWN)
	case network == "udp": // it only asks for the route
		c.local = &net.UDPAddr{IP: net.ParseIP(s.adapter.ip.String())}
		c.peer = c
		return c, nil
	case network == "tcp":
		n.ports = max(n.ports+1, 32768)
		c.local = net.TCPAddrFromAddrPort(netip.AddrPortFrom(s.adapter.ip, n.ports))
		if !at.Addr().IsLoopback() {
			target = n.adapters[at.Addr()]
		}
	}
	if target == nil || !n.linked(s.adapter, target) {
		return nil, nil
	}
	l := target.listeners[address]
	if l == nil {
		if _, err := os.Lstat(address); network == "unix" && err != nil {
			return nil, socketError("dial", network, syscall.ENOENT)
		}
		return nil, socketError("dial", network, syscall.ECONNREFUSED)
	}
	c.remote = l.addr
	c.peer = &conn{owner: l.owner, local: l.addr, remote: c.local, peer: c, changed: sync.NewCond(&n.mu)}
	n.conns[c], n.conns[c.peer] = true, true
	l.waiting = append(l.waiting, c.peer)
	l.changed.Broadcast()
	return c, nil
}

// await waits until changed is signaled, or until the first of the times that are not zero.
func await(changed *sync.Cond, times ...time.Time) {
	for _, t := range times {
		if !t.IsZero() {
			defer time.AfterFunc(time.Until(t), func() {
				changed.L.Lock()
				defer changed.L.Unlock()
				changed.Broadcast()
			}).Stop()
		}
	}
	changed.Wait()
}

func hasPassed(deadline time.Time) bool { return !deadline.IsZero() && !time.Now().Before(deadline) }

type listener struct {
	owner    *sockets
	addr     net.Addr
	changed  *sync.Cond
	waiting  []*conn
	deadline time.Time
	closed   bool
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) SetDeadline(t time.Time) error {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	l.deadline = t
	l.changed.Broadcast()
	return nil
}

func (l *listener) Accept() (net.Conn, error) {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	for ; !l.closed; await(l.changed, l.deadline) {
		if hasPassed(l.deadline) {
			return nil, os.ErrDeadlineExceeded
		}
		if len(l.waiting) > 0 {
			c := l.waiting[0]
			l.waiting = l.waiting[1:]
			return c, nil
		}
	}
	return nil, net.ErrClosed
}

func (l *listener) Close() error {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	if l.closed {
		return net.ErrClosed
	}
	l.close()
	if l.addr.Network() == "unix" {
		return os.Remove(l.addr.String())
	}
	return nil
}

func (l *listener) close() {
	l.closed = true
	delete(l.owner.adapter.listeners, l.addr.String())
	for _, c := range l.waiting {
		c.close()
	}
	l.changed.Broadcast()
}

// conn is one end of a connection. Its buffer has no limit, so a write never waits.
type conn struct {
	owner         *sockets
	local, remote net.Addr
	peer          *conn
	changed       *sync.Cond

	received []segment
	deadline time.Time
	closed   bool
	orphaned bool // the peer's machine has lost power
	reset    bool
}

type segment struct {
	data    []byte
	arrives time.Time
}

func (c *conn) Read(p []byte) (int, error) {
	n := c.owner.net
	n.mu.Lock()
	defer n.mu.Unlock()
	for {
		var next time.Time
		switch {
		case c.closed:
			return 0, net.ErrClosed
		case c.reset:
			return 0, socketError("read", c.local.Network(), syscall.ECONNRESET)
		case hasPassed(c.deadline):
			return 0, os.ErrDeadlineExceeded
		case c.orphaned || !n.linked(c.owner.adapter, c.peer.owner.adapter):
		case len(c.received) > 0 && hasPassed(c.received[0].arrives):
			first := &c.received[0]
			count := copy(p, first.data)
			if first.data = first.data[count:]; len(first.data) == 0 {
				c.received = c.received[1:]
			}
			return count, nil
		case len(c.received) > 0:
			next = c.received[0].arrives
		case c.peer.closed:
			return 0, io.EOF
		}
		await(c.changed, c.deadline, next)
	}
}

func (c *conn) Write(p []byte) (int, error) {
	n := c.owner.net
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case c.closed:
		return 0, net.ErrClosed
	case c.reset:
		return 0, socketError("write", c.local.Network(), syscall.ECONNRESET)
	case !c.peer.closed:
		arrives := time.Now()
		if c.owner.adapter != c.peer.owner.adapter {
			arrives = arrives.Add(n.delay)
		}
		c.peer.received = append(c.peer.received, segment{append([]byte{}, p...), arrives})
		c.peer.changed.Broadcast()
	}
	return len(p), nil
}

func (c *conn) Close() error {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	c.close()
	return nil
}

func (c *conn) close() {
	c.closed = true
	delete(c.owner.net.conns, c)
	c.changed.Broadcast()
	c.peer.changed.Broadcast()
}

func (c *conn) LocalAddr() net.Addr              { return c.local }
func (c *conn) RemoteAddr() net.Addr             { return c.remote }
func (c *conn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c *conn) SetWriteDeadline(time.Time) error { return nil }

func (c *conn) SetReadDeadline(t time.Time) error {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	c.deadline = t
	c.changed.Broadcast()
	return nil
}
