package embed

import (
	"context"
	"net"
	"path/filepath"
	"slices"

	"github.com/keelson-io/keelson/internal/base/durable"
	"github.com/keelson-io/keelson/internal/net/endpoint"
	"github.com/keelson-io/keelson/internal/net/listen"
	"github.com/keelson-io/keelson/internal/storage/space"
)

// boundListener is a listener and its URL.
type boundListener struct {
	net.Listener              // nil if it is that of another URL: see both
	url          endpoint.URL // with the port it got
	metrics      bool
	certs        *listen.Certs // nil without TLS
	both         bool          // an https and an http URL have this address
}

func (c *Config) socketOptions() listen.SocketOptions {
	return listen.SocketOptions{Mode: c.SocketMode, Group: c.SocketGroup, User: c.SocketUser, ReusePort: c.SocketReusePort, Host: c.Host}
}

// listenAll opens all sockets except those for peers.
func (s *Server) listenAll(ctx context.Context) error {
	if err := s.listen(ctx, s.set.client, false); err != nil {
		return err
	}
	if err := s.listen(ctx, s.set.metrics, true); err != nil {
		return err
	}
	if s.advertise = s.set.advertise; len(s.advertise) == 0 {
		var peers []endpoint.URL
		if n := s.backend.node; n != nil {
			peers = n.PeerURLs()
		}
		s.advertise = s.defaultAdvertise(peers)
	}
	endpoints := s.endpoints
	err := s.listen(ctx, s.set.http, false)
	s.endpoints = endpoints // ListenClientHTTPURLs are neither endpoints nor advertised
	return err
}

func (s *Server) listen(ctx context.Context, urls []endpoint.URL, metrics bool) error {
	for _, u := range urls {
		if s.shareListener(u, metrics) {
			continue
		}
		opt := s.set.socketOptions()
		l, err := listen.Patiently(ctx, u, opt, s.log)
		for space.IsFull(err) && s.backend.data.MakeRoom() { // a unix socket takes an inode
			l, err = listen.Patiently(ctx, u, opt, s.log)
		}
		if err != nil {
			if u.Network() == "unix" {
				err = durable.Explain(err, filepath.Dir(u.Address))
			}
			return err
		}
		b := boundListener{Listener: l, url: u, metrics: metrics}
		if u.Network() == "tcp" {
			_, port, err := net.SplitHostPort(l.Addr().String())
			if err != nil {
				return err
			}
			b.url.Address = net.JoinHostPort(u.Host(), port)
		} else {
			b.Listener = newSocket(u.Address, l)
		}
		if u.Secure() {
			b.certs = s.certs
		}
		s.addListener(b)
	}
	return nil
}

func (s *Server) addListener(b boundListener) {
	s.listeners = append(s.listeners, b)
	if !b.metrics {
		s.endpoints = append(s.endpoints, reachable(b.url).String())
	}
}

// shareListener reports whether an existing listener has the address of u, with only one of
// the two using TLS. That listener then serves both.
func (s *Server) shareListener(u endpoint.URL, metrics bool) bool {
	i := slices.IndexFunc(s.listeners, func(b boundListener) bool {
		return b.metrics == metrics && b.url.SamePlace(u) && b.url.Secure() != u.Secure()
	})
	if i < 0 {
		return false
	}
	s.listeners[i].both, s.listeners[i].certs = true, s.certs
	s.addListener(boundListener{url: u, metrics: metrics})
	return true
}

// reachable is u as a client on this machine writes it.
func reachable(u endpoint.URL) endpoint.URL {
	if !u.Wildcard() {
		return u
	}
	_, port, _ := net.SplitHostPort(u.Address)
	host := "127.0.0.1"
	if ip := net.ParseIP(u.Host()); ip != nil && ip.To4() == nil {
		host = "::1"
	}
	u.Address = net.JoinHostPort(host, port)
	return u
}

func (s *Server) closeListeners() {
	for _, l := range s.listeners {
		if l.Listener != nil {
			_ = l.Close() // and removes unix sockets
		}
	}
}
