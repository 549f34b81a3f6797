package harness

import (
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid/proxy"
)

// Proxy forwards connections to a server's socket, and can disturb them. Each proxy is
// for one client of the server.
type Proxy struct {
	Dir string // of its socket, which has the same name as the server's

	distance time.Duration // added to each round trip
	proxy    *proxy.Proxy

	mu sync.Mutex
	// Guarded by mu.
	target  string
	refuse  bool                             // new connections are closed at once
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
	x := &Proxy{Dir: dir, distance: distance, target: target, changed: make(chan struct{})}
	var err error
	x.proxy, err = proxy.Start(filepath.Join(dir, filepath.Base(target)), x.serve)
	return x, err
}

func (x *Proxy) close() {
	x.Resume()
	x.proxy.Close()
}

// Socket returns the path of the proxy's socket.
func (x *Proxy) Socket() string { return x.proxy.Address() }

// Redirect closes all connections, and leads new ones to the server whose socket is in dir.
func (x *Proxy) Redirect(dir string) {
	x.Cut()
	x.mu.Lock()
	defer x.mu.Unlock()
	x.target, x.refuse = filepath.Join(dir, filepath.Base(x.target)), false
}

func (x *Proxy) serve(c proxy.Conn) {
	x.mu.Lock()
	target, refuse := x.target, x.refuse
	x.mu.Unlock()
	if refuse {
		return
	}
	if pid, err := peerPID(c.Client.(*net.UnixConn)); err == nil {
		c.Forward(target, x.pump(pid, false), x.pump(pid, true))
	}
}

// pump forwards what the process pid sends, or the responses to it.
func (x *Proxy) pump(pid int, answers bool) proxy.Pump {
	const size = 32 << 10
	continued := false // distance delays only the start of a long message
	return proxy.Tap(size, func(data []byte) {
		x.mu.Lock()
		delay := x.delay
		x.mu.Unlock()
		if !continued {
			delay += x.distance / 2
		}
		continued = len(data) == size
		time.Sleep(delay)
		x.passes(pid, answers)
	})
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

// Cut closes all connections and refuses new ones until Resume.
func (x *Proxy) Cut() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.refuse = true
	x.proxy.Disconnect()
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
