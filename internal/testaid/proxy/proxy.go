// Package proxy forwards connections for tests and benchmarks. Its users supply the pumps that
// count, delay or disturb the traffic. It imports only the standard library, as test/harness does.
package proxy

import (
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
)

// Proxy accepts connections. Its methods are safe for concurrent use.
type Proxy struct {
	listener           net.Listener
	accepting, serving sync.WaitGroup
	clients            sync.Map // its keys are the open net.Conns
	closed             chan struct{}
	closing            sync.Once
}

// Conn is an accepted connection.
type Conn struct {
	Client net.Conn
	closed <-chan struct{} // with the proxy
}

// Pump carries one direction of a connection until from ends. It passes that end on by closing to.
type Pump func(to, from net.Conn)

// Network tells the path of a unix socket from a host:port.
func Network(address string) string {
	if strings.Contains(address, "/") {
		return "unix"
	}
	return "tcp"
}

// Start listens at address. For each connection, it calls serve in a new goroutine, and then closes the connection.
func Start(address string, serve func(Conn)) (*Proxy, error) {
	listener, err := net.Listen(Network(address), address)
	if err != nil {
		return nil, err
	}
	p := &Proxy{listener: listener, closed: make(chan struct{})}
	p.accepting.Go(func() {
		for {
			client, err := listener.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err != nil {
				continue // that client has given up
			}
			p.clients.Store(client, nil)
			p.serving.Go(func() {
				defer p.clients.Delete(client)
				defer client.Close()
				serve(Conn{Client: client, closed: p.closed})
			})
		}
	})
	return p, nil
}

// ForTest is Start for a proxy that ends with the test.
func ForTest(t testing.TB, address string, serve func(Conn)) *Proxy {
	t.Helper()
	p, err := Start(address, serve)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return p
}

// Address returns where the proxy listens.
func (p *Proxy) Address() string { return p.listener.Addr().String() }

// Disconnect closes the connections to all clients. A request that a pump holds may still reach the server.
func (p *Proxy) Disconnect() {
	for client := range p.clients.Range {
		_ = client.(net.Conn).Close()
	}
}

// Close closes the listener and all connections, and waits for the pumps.
func (p *Proxy) Close() {
	_ = p.listener.Close()
	p.accepting.Wait()
	p.Disconnect()
	p.closing.Do(func() { close(p.closed) })
	p.serving.Wait()
}

// Forward is Join with a new connection to target. It returns at once if target is down.
func (c Conn) Forward(target string, requests, answers Pump) {
	if server, err := net.Dial(Network(target), target); err == nil {
		c.Join(server, requests, answers)
	}
}

// Join runs both pumps to their end, and closes server.
func (c Conn) Join(server net.Conn, requests, answers Pump) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		var answering sync.WaitGroup
		answering.Go(func() { answers(c.Client, server) })
		requests(server, c.Client)
		answering.Wait()
	}()
	select {
	case <-done:
	case <-c.closed:
	}
	_ = server.Close()
	<-done
}

// Copy is the Pump that changes nothing.
func Copy(to, from net.Conn) {
	defer to.Close()
	_, _ = io.Copy(to, from) // ends when either side closes
}

// Tap returns a Pump that reads up to size bytes at a time, and forwards them when before returns.
func Tap(size int, before func(data []byte)) Pump {
	return func(to, from net.Conn) {
		defer to.Close()
		for buffer := make([]byte, size); ; {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			before(buffer[:n])
			if _, err := to.Write(buffer[:n]); err != nil {
				return
			}
		}
	}
}
