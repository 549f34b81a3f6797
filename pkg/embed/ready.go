package embed

import (
	"strings"
	"sync"

	"github.com/sirupsen/logrus"
)

// Ready is closed once the server answers all requests: when Start returns, or, on
// a node of a cluster, when it has a leader and everything that is committed, and the member
// list has its client URLs. Until then /health and /readyz fail.
// It stays open if the server ends before.
func (s *Server) Ready() <-chan struct{} { return s.ready }

// WaitsFor says, in words for people, what the server waits for before it is ready. It
// is empty if it waits for nothing.
func (s *Server) WaitsFor() string {
	if n := s.backend.node; n != nil {
		return n.WaitsFor()
	}
	return ""
}

// markReady is called once.
func (s *Server) markReady() {
	s.log.WithFields(logrus.Fields{
		"endpoints": strings.Join(s.endpoints, ","),
		"advertise": strings.Join(s.advertise, ","),
		"data-dir":  s.set.DataDir,
	}).Info("ready to serve client requests")
	close(s.ready)
}

// readiness is what the health checks say: the data is served, and a node has been ready.
type readiness struct {
	report func(bool)

	mu              sync.Mutex
	serving, joined bool // mu
}

func (r *readiness) setServing(serving bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.serving = serving
	r.report(r.serving && r.joined)
}

func (r *readiness) setJoined() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.joined = true
	r.report(r.serving)
}
