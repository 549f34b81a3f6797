package embed

import (
	"context"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/base/jobs"
)

// shareMetrics implements Config.MetricsRegisterer.
func (s *Server) shareMetrics() {
	host, metrics := s.set.MetricsRegisterer, hostMetrics{s.registry}
	if host == nil {
		return
	}
	if err := host.Register(metrics); err != nil {
		s.log.WithError(err).Warn("cannot register the metrics: give each server its own MetricsRegisterer")
		return
	}
	s.untilShutdown(jobs.Loop(jobs.Supervise, func(ctx context.Context) {
		<-ctx.Done()
		host.Unregister(metrics)
	}))
}

// hostMetrics collects a server's metrics, except those of the process, which its host has already.
type hostMetrics struct{ prometheus.Gatherer }

// hostMetricsID identifies the collector. One without a description could not be unregistered.
var hostMetricsID = prometheus.NewDesc("keelson_embedded", "The metrics of an embedded keelson.", nil, nil)

func (hostMetrics) Describe(to chan<- *prometheus.Desc) { to <- hostMetricsID }

func (h hostMetrics) Collect(to chan<- prometheus.Metric) {
	families, err := h.Gather()
	if err != nil {
		to <- prometheus.NewInvalidMetric(hostMetricsID, err)
	}
	for _, f := range families {
		if name := f.GetName(); !strings.HasPrefix(name, "go_") && !strings.HasPrefix(name, "process_") {
			desc := prometheus.NewDesc("keelson_"+strings.TrimPrefix(name, "keelson_"), f.GetHelp(), nil, nil)
			for _, m := range f.Metric {
				to <- gathered{desc, m}
			}
		}
	}
}

type gathered struct {
	desc   *prometheus.Desc
	sample *dto.Metric
}

func (g gathered) Desc() *prometheus.Desc { return g.desc }

func (g gathered) Write(to *dto.Metric) error {
	proto.Merge(to, g.sample)
	return nil
}
