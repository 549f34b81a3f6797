package embed

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/sirupsen/logrus"

	"github.com/keelson-io/keelson/pkg/listen"
)

// authPollInterval is how often warnOfPeers checks whether authentication has been enabled.
const authPollInterval = 500 * time.Millisecond

// warnOfPeers warns, once users are enabled, if a client may get around them on the peer port.
func (s *Server) warnOfPeers(ctx context.Context) {
	warning := s.peerWarning()
	if warning == "" {
		return
	}
	for !s.backend.newest().store.Auth().Enabled() {
		select {
		case <-time.After(authPollInterval):
		case <-ctx.Done():
			return
		}
	}
	s.log.Warn(warning)
}

func (s *Server) peerWarning() string {
	const advice = "use https:// peer URLs, and a --peer-trusted-ca-file whose CA signs only nodes"
	if s.set.peersUnverified() {
		for _, u := range s.backend.node.PeerURLs() {
			if u.Network() != "unix" { // a socket's mode keeps others out
				return "users are enabled, but whoever reaches " + u.String() + " can act as a node, and read and write every key: " + advice
			}
		}
		return ""
	}
	t := s.set.Cluster.PeerTLS
	if s.certs == nil || len(t.AllowedCNs)+len(t.AllowedHostnames) > 0 || !s.certs.SharesCA(s.peerCerts()) {
		return ""
	}
	return "users are enabled, and the nodes' CA also signs clients, so a client whose certificate is valid for a peer URL may act as a node: give the nodes a separate CA, or name them with --peer-cert-allowed-cn"
}

// logWarnings warns about settings that are allowed but unwise.
func (s *Server) logWarnings() {
	if s.set.noSocket {
		s.log.WithField("data-dir", s.set.DataDir).Warnf("no unix socket was created in the data directory: its path would exceed the system's limit of %d bytes; set a shorter one with --listen-client-urls=unix:///run/keelson.sock,%s", listen.MaxSocketPath, DefaultClientURL)
	}
	if len(s.set.unreachable) > 0 {
		s.log.WithField("advertise", strings.Join(s.advertise, ",")).Warnf("clients cannot connect to %s, so the member list has other URLs: set --advertise-client-urls to an address that clients reach", strings.Join(s.set.unreachable, ","))
	}
	if len(s.set.weakSuites) > 0 {
		s.log.WithField("cipher-suites", strings.Join(s.set.weakSuites, ",")).Warn("these cipher suites are insecure, and keelson does not offer them")
	}
	for _, b := range s.listeners {
		s.warnOfSocketDir(b.url)
		if b.url.Secure() || b.url.Loopback() {
			if b.url.Secure() && s.set.TLS.TrustedCAFile == "" && !b.url.Loopback() && !b.metrics {
				s.log.WithField("url", b.url.String()).Warn("every machine that reaches this address can read and write everything: require client certificates with --client-cert-auth and --trusted-ca-file")
			}
			continue
		}
		if !b.metrics {
			s.log.WithField("url", b.url.String()).Warn("every machine that reaches this address can read and write everything, unencrypted: use https:// with --cert-file, --key-file and --client-cert-auth, or listen on 127.0.0.1 or a unix socket")
		}
	}
	if n := s.backend.node; n != nil {
		for _, u := range n.PeerURLs() {
			if (!u.Secure() || s.set.peersUnverified()) && !u.Loopback() {
				s.log.WithField("url", u.String()).Warn("every machine that reaches this address can write everything as a node of the cluster would: use https:// with --peer-cert-file, --peer-key-file and --peer-trusted-ca-file")
			}
		}
	}
	if info, err := os.Stat(s.set.DataDir); err == nil && info.Mode().Perm()&0o077 != 0 {
		s.log.WithFields(logrus.Fields{"data-dir": s.set.DataDir, "mode": fmt.Sprintf("%04o", info.Mode().Perm())}).Warn("other users of this machine can read the data directory: run chmod 700 on it")
	}
}

// logIfEmpty logs that the store is empty, so that an operator who expected data can look
// for it elsewhere.
func (s *Server) logIfEmpty() {
	if revision, _ := s.backend.newest().store.Revision(); revision > 1 || s.backend.node != nil && !s.backend.node.IsNew() {
		return
	}
	field := "datastore"
	if s.set.place.Directory() != "" {
		field = "data-dir"
	}
	s.log.WithField(field, s.set.place.String()).Info("new, empty data: nothing was ever written here; if you expected data, check --data-dir and --datastore")
}

// warnOfSocketDir warns if other users may access a socket but not its directory.
func (s *Server) warnOfSocketDir(u listen.URL) {
	if u.Network() != "unix" || s.set.SocketGroup == "" && s.set.SocketUser == "" && s.set.SocketMode&0o066 == 0 {
		return
	}
	dir := filepath.Dir(u.Address)
	if info, err := os.Stat(dir); err == nil && info.Mode().Perm()&0o011 == 0 {
		s.log.WithField("url", u.String()).Warnf("the socket's mode lets other users connect, but they have no access to %s: put the socket into another directory with --listen-client-urls", dir)
	}
}

// peersUnverified reports whether peers are accepted with any certificate or none, because
// no CA is configured for them.
func (s *settings) peersUnverified() bool {
	return s.Cluster.PeerTLS.TrustedCAFile == "" && s.Cluster.TokenFile == ""
}
