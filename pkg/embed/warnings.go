package embed

import (
	"context"
	"time"

	"github.com/keelson-io/keelson/internal/base/jobs"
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
		if !jobs.Sleep(ctx, authPollInterval) {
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

// peersUnverified reports whether peers are accepted with any certificate or none, because
// no CA is configured for them.
func (s *settings) peersUnverified() bool {
	return s.Cluster.PeerTLS.TrustedCAFile == "" && s.Cluster.TokenFile == ""
}
