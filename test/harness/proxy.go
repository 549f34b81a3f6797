package harness

import (
	"errors"
	"io"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// Proxy forwards connections to a server's socket, and can disturb them. Each proxy is
// for one client of the server.
type Proxy struct {
	Dir string // of its socket, which has the same name as the server's

	distance time.Duration // added to each round trip
	listener net.Listener
	running  sync.WaitGroup

	mu sync.Mutex
	// Guarded by mu.
	target  string
	refuse  bool // new connections are closed at once
	conns   map[net.Conn]bool
	delay   time.Duration                    // of each message in each direction
	held    func(pid int, answers bool) bool // which process's messages wait, and in which direction; nil: none
	changed chan struct{}                    // closed when held changes
}

// zoneDistance is the round-trip time to a database in another zone. On the same machine, a
// server that needs one more round trip than its rival hardly loses by it.
const zoneDistance = 2 * time.Millisecond

// StartProxy is StartDistantProxy for the PostgreSQL or PgBouncer whose socket is in dir.
func StartProxy(t testing.TB, dir string) *Proxy {
	t.Helper()
	return StartDistantProxy(t, filepath.Join(dir, postgresSocket))
}

// StartDistantProxy is StartProxyTo for a server that is 2 ms away.
func StartDistantProxy(t testing.TB, target string) *Proxy {
	t.Helper()
	return startProxy(t, target, zoneDistance)
}

// StartProxyTo starts a proxy in front of the server whose socket is target. It ends with
// the test.
func StartProxyTo(t testing.TB, target string) *Proxy {
	t.Helper()
	return startProxy(t, target, 0)
}

func startProxy(t testing.TB, target string, distance time.Duration) *Proxy {
	t.Helper()
	x, err := newProxy(TempDir(t), target, distance)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(x.close)
	return x
}

func newProxy(dir, target string, distance time.Duration) (*Proxy, error) {
	listener, err := net.Listen("unix", filepath.Join(dir, filepath.Base(target)))
	if err != nil {
		return nil, err
	}
	x := &Proxy{Dir: dir, distance: distance, listener: listener, target: target, conns: map[net.Conn]bool{}, changed: make(chan struct{})}
	x.running.Go(x.serve)
	return x, nil
}

func (x *Proxy) close() {
	_ = x.listener.Close() // nothing on it can be lost
	x.Resume()
	x.Cut()
	x.running.Wait()
}

// Socket returns the path of the proxy's socket.
func (x *Proxy) Socket() string { return x.listener.Addr().String() }

// Redirect closes all connections, and leads new ones to the server whose socket is in dir.
func (x *Proxy) Redirect(dir string) {
	x.Cut()
	x.mu.Lock()
	defer x.mu.Unlock()
	x.target, x.refuse = filepath.Join(dir, filepath.Base(x.target)), false
}

func (x *Proxy) serve() {
	for {
		c, err := x.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue // that client was faster
		}
		x.running.Go(func() { x.pass(c) })
	}
}

// pass forwards one connection until either side ends it.
func (x *Proxy) pass(c net.Conn) {
	defer func() { _ = c.Close() }()
	target, ok := x.add(c)
	if !ok {
		return
	}
	defer x.remove(c)
	s, err := net.Dial("unix", target)
	if err != nil {
		return
	}
	defer func() { _ = s.Close() }()
	pid, err := peerPID(c.(*net.UnixConn))
	if err != nil {
		return
	}
	var answers sync.WaitGroup
	answers.Go(func() {
		x.copy(c, s, pid, true)
		_ = c.Close()
	})
	x.copy(s, c, pid, false)
	_ = s.Close()
	answers.Wait()
}

// copy forwards what the process pid sends, or the responses to it.
func (x *Proxy) copy(to io.Writer, from io.Reader, pid int, answers bool) {
	buf := make([]byte, 32<<10)
	continued := false // distance delays only the start of a long message
	for {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		x.mu.Lock()
		delay := x.delay
		x.mu.Unlock()
		if !continued {
			delay += x.distance / 2
		}
		continued = n == len(buf)
		time.Sleep(delay)
		x.passes(pid, answers)
		if _, err := to.Write(buf[:n]); err != nil {
			return
		}
	}
}

// passes waits while messages of the process pid are held.
func (x *Proxy) passes(pid int, answers bool) {
	for {
		x.mu.Lock()
		held, changed := x.held, x.changed
		x.mu.Unlock()
		if held == nil || !held(pid, answers) {
			return
		}
		<-changed
	}
}

func (x *Proxy) add(c net.Conn) (target string, ok bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.refuse {
		return "", false
	}
	x.conns[c] = true
	return x.target, true
}

func (x *Proxy) remove(c net.Conn) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.conns, c)
}

// Cut closes all connections and refuses new ones until Resume.
func (x *Proxy) Cut() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.refuse = true
	for c := range x.conns {
		_ = c.Close()
	}
}

// Stall holds the server's responses until Resume. Requests still reach the server.
func (x *Proxy) Stall() { x.hold(func(_ int, answers bool) bool { return answers }) }

// Block holds messages from and to the processes for which blocked is true, until Resume
// or another Block. This is like a network that loses all packets between some hosts,
// while their connections stay open.
func (x *Proxy) Block(blocked func(pid int) bool) {
	x.hold(func(pid int, _ bool) bool { return blocked(pid) })
}

func (x *Proxy) hold(held func(pid int, answers bool) bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.held = held
	close(x.changed)
	x.changed = make(chan struct{})
}

// Delay delays each message by d, in both directions.
func (x *Proxy) Delay(d time.Duration) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.delay = d
}

// Resume ends all disturbances.
func (x *Proxy) Resume() {
	x.hold(nil)
	x.mu.Lock()
	defer x.mu.Unlock()
	x.refuse, x.delay = false, 0
}
