package systems

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// proxy connects a server to its database and makes each round trip longer: every
// answer arrives later by the delay, however many are on their way. The whole delay is
// added to the answers, which takes half as many timers.
type proxy struct {
	listener net.Listener
	target   string
	delay    time.Duration

	mu     sync.Mutex
	conns  map[net.Conn]bool // open connections; nil when closed
	copies sync.WaitGroup
}

// startProxy listens at address, and forwards connections to target.
func startProxy(network, address, target string, delay time.Duration) (*proxy, error) {
	l, err := net.Listen(network, address)
	if err != nil {
		return nil, err
	}
	p := &proxy{listener: l, target: target, delay: delay, conns: map[net.Conn]bool{}}
	p.copies.Go(p.accept)
	return p, nil
}

// close closes all connections.
func (p *proxy) close() {
	_ = p.listener.Close()
	p.mu.Lock()
	for conn := range p.conns {
		_ = conn.Close()
	}
	p.conns = nil
	p.mu.Unlock()
	p.copies.Wait()
}

func (p *proxy) accept() {
	for {
		client, err := p.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue
		}
		server, err := net.Dial(p.listener.Addr().Network(), p.target)
		if err != nil {
			_ = client.Close()
			continue
		}
		if !p.add(client, server) {
			return
		}
		var both sync.WaitGroup
		both.Go(func() { _, _ = io.Copy(server, client); closeWrite(server) })
		both.Go(func() {
			defer closeWrite(client)
			if timer, err := newTimer(); err == nil { // else the client sees the connection fail
				defer timer.Close()
				copyLater(client, server, p.delay, timer.sleep)
			}
		})
		p.copies.Go(func() {
			both.Wait()
			p.remove(client, server)
		})
	}
}

// add registers connections, or closes them if the proxy is closed.
func (p *proxy) add(conns ...net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, conn := range conns {
		if p.conns == nil {
			_ = conn.Close()
			continue
		}
		p.conns[conn] = true
	}
	return p.conns != nil
}

func (p *proxy) remove(conns ...net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, conn := range conns {
		_ = conn.Close()
		delete(p.conns, conn)
	}
}

// closeWrite tells the other side that no more data follows.
func closeWrite(conn net.Conn) {
	if half, ok := conn.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite() // fails only if it is closed
	}
}

// chunk is the result of one read, and when it must be forwarded.
type chunk struct {
	data []byte
	due  time.Time
}

// copyLater copies until either side closes, and delays each byte.
func copyLater(to io.Writer, from io.Reader, delay time.Duration, sleep func(time.Duration)) {
	// Enough for a long line: some hundred MB/s at 5 ms.
	line := make(chan chunk, 64)
	var reading sync.WaitGroup
	defer reading.Wait()
	reading.Go(func() {
		defer close(line)
		for data := make([]byte, 64<<10); ; {
			n, err := from.Read(data)
			if n > 0 {
				line <- chunk{bytes.Clone(data[:n]), time.Now().Add(delay)}
			}
			if err != nil {
				return
			}
		}
	})
	broken := false
	for c := range line {
		if broken {
			continue // until the reader notices that its side was closed
		}
		sleep(time.Until(c.due))
		_, err := to.Write(c.data)
		broken = err != nil
	}
}

// timer is a timerfd. Go's own timers may be up to a millisecond late.
type timer struct {
	*os.File
	fd int
}

func newTimer() (timer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	return timer{os.NewFile(uintptr(fd), "timer"), fd}, err
}

func (t timer) sleep(d time.Duration) {
	if d > 0 && unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(d.Nanoseconds())}, nil) == nil {
		_, _ = t.Read(make([]byte, 8)) // fails only if it is closed
	}
}
