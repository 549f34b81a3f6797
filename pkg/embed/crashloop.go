package embed

import (
	"cmp"
	"errors"
	"path/filepath"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-io/keelson/internal/base/startup"
	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/storage/layout"
)

// beginRun records that the server is about to serve. A start that fails earlier sends no heartbeat, and so does not count.
func (s *Server) beginRun() {
	// With a database server, --data-dir is used only if it exists.
	dir := cmp.Or(s.set.place.Directory(), s.set.DataDir)
	var err error
	s.run, err = startup.BeginRun(s.set.Host, filepath.Join(dir, layout.Crashes), append([]string{s.set.Name, dir}, s.endpoints...)...)
	if err != nil {
		s.log.WithError(err).Warn("cannot record this start, so a crash loop would not stop the heartbeat")
	}
	// Unlike keelson_findings, this is set before the first check, which a short run may not reach.
	s.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "keelson", Name: "crash_loop_runs",
		Help: "Short runs in a row that have crashed before this one, while they count as a crash loop; otherwise 0.",
	}, func() float64 {
		crashes, _ := s.run.Loop()
		return float64(crashes.Count)
	}))
}

// endRun records how the server has ended. A removal is no crash: the node stays out, or starts again to rejoin.
func (s *Server) endRun(cause error) {
	if errors.Is(cause, eventlog.ErrRemoved) {
		cause = nil
	}
	s.run.End(cause)
}

// crashLoop returns nil unless the server is in a crash loop.
func (s *Server) crashLoop() *health.CrashLoop {
	c, looping := s.run.Loop()
	if !looping {
		return nil
	}
	return &health.CrashLoop{Crashes: c.Count, WithinSeconds: c.Within.Seconds(), ProofSeconds: c.Proof().Seconds(), Failure: c.Failure}
}
