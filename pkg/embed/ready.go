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

// readiness is what the health checks say: the data is served, a node has been ready, and clients can connect.
type readiness struct {
	report func(bool) // set before the first call

	mu              sync.Mutex
	serving, joined bool   // mu
	lostSocket      string // mu; the path of a socket that cannot be created again, and why
}

func (r *readiness) change(edit func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	edit()
	r.report(r.serving && r.joined && r.lostSocket == "")
}

func (r *readiness) setServing(serving bool) { r.change(func() { r.serving = serving }) }

func (r *readiness) setJoined() { r.change(func() { r.joined = true }) }

// setLostSocket is called by one goroutine.
func (r *readiness) setLostSocket(lost string) (changed bool) {
	if r.lost() == lost {
		return false
	}
	r.change(func() { r.lostSocket = lost })
	return true
}

func (r *readiness) lost() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lostSocket
}
