package systems

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keelson-io/keelson/internal/testaid/proxy"
)

// startProxy connects a server to its database or its peer. Every message arrives later by the
// delay of its direction, however many are on their way.
func startProxy(address, target string, requestDelay, answerDelay time.Duration) (*proxy.Proxy, error) {
	requests := func(to, from net.Conn) { forward(to, from, requestDelay) }
	answers := func(to, from net.Conn) { forward(to, from, answerDelay) }
	return proxy.Start(address, func(c proxy.Conn) { c.Forward(target, requests, answers) })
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
