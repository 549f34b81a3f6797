package systems

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// proxy connects a server to its database or its peer. Every message arrives later by the
// delay of its direction, however many are on their way.
type proxy struct {
	listener                  net.Listener
	target                    string
	requestDelay, answerDelay time.Duration

	mu     sync.Mutex
	conns  map[net.Conn]bool // open connections; nil when closed
	copies sync.WaitGroup
}

// startProxy listens at address, and forwards connections to target.
func startProxy(address, target string, requestDelay, answerDelay time.Duration) (*proxy, error) {
	l, err := net.Listen(networkOf(address), address)
	if err != nil {
		return nil, err
	}
	p := &proxy{listener: l, target: target, requestDelay: requestDelay, answerDelay: answerDelay, conns: map[net.Conn]bool{}}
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
		server, err := net.Dial(networkOf(p.target), p.target)
		if err != nil {
			_ = client.Close()
			continue
		}
		if !p.add(client, server) {
			return
		}
		var both sync.WaitGroup
		both.Go(func() { forward(server, client, p.requestDelay) })
		both.Go(func() { forward(client, server, p.answerDelay) })
		p.copies.Go(func() {
			both.Wait()
			p.remove(client, server)
		})
	}
}

// networkOf tells the path of a socket from a host:port.
func networkOf(address string) string {
	if strings.Contains(address, "/") {
		return "unix"
	}
	return "tcp"
}

func forward(to, from net.Conn, delay time.Duration) {
	defer closeWrite(to)
	if delay == 0 {
		_, _ = io.Copy(to, from)
	} else if timer, err := newTimer(); err == nil { // else the client sees the connection fail
		defer timer.Close()
		copyLater(to, from, delay, timer.sleep)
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
