package embed

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/sirupsen/logrus"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
)

// maxSamplingRate is the rate that traces every request.
const maxSamplingRate = 1_000_000

// TracingConfig configures the traces of requests, which go to a collector by OTLP over
// gRPC, without TLS unless OpenTelemetry's variables ask for it. If a client sends a
// request as part of a trace, the client decides whether it is recorded. SamplingRate is
// for all other requests.
type TracingConfig struct {
	Enable       bool   // --enable-distributed-tracing
	Address      string // --distributed-tracing-address: host:port of the collector
	ServiceName  string // --distributed-tracing-service-name: the same for all servers
	InstanceID   string // --distributed-tracing-instance-id: another one for each server
	SamplingRate int    // --distributed-tracing-sampling-rate: of a million requests
}

func (c *TracingConfig) validate() error {
	switch {
	case !c.Enable:
		return nil
	case c.SamplingRate < 0 || c.SamplingRate > maxSamplingRate:
		return fmt.Errorf("--distributed-tracing-sampling-rate %d is out of range: it is how many of a million requests are traced, 0 to 1000000", c.SamplingRate)
	case strings.HasPrefix(c.Address, "http://") || strings.HasPrefix(c.Address, "https://"):
		return fmt.Errorf("--distributed-tracing-address %s: write host:port, of the collector's port for OTLP over gRPC", c.Address)
	}
	return nil
}

// flushTimeout bounds how long a stopping server waits for the collector.
const flushTimeout = 2 * time.Second

// traces sends spans to a collector.
type traces struct {
	provider *sdktrace.TracerProvider
	exporter *exporter
}

func newTraces(cfg *TracingConfig, log *logrus.Entry) (*traces, error) {
	options := []otlptracegrpc.Option{otlptracegrpc.WithEndpoint(cfg.Address)}
	if !otelTLSConfigured() {
		options = append(options, otlptracegrpc.WithInsecure())
	}
	client, err := otlptracegrpc.New(context.Background(), options...)
	if err != nil {
		return nil, fmt.Errorf("%w: --distributed-tracing-address %s: %w", ErrConfig, cfg.Address, err)
	}
	service := []attribute.KeyValue{attribute.String("service.name", cfg.ServiceName)}
	if cfg.InstanceID != "" {
		service = append(service, attribute.String("service.instance.id", cfg.InstanceID))
	}
	sampler := sdktrace.NeverSample()
	if cfg.SamplingRate > 0 {
		sampler = sdktrace.TraceIDRatioBased(float64(cfg.SamplingRate) / maxSamplingRate)
	}
	t := &traces{exporter: &exporter{SpanExporter: client, log: log.WithField("collector", cfg.Address), ended: make(chan struct{})}}
	t.provider = sdktrace.NewTracerProvider(
		sdktrace.WithBatcher(t.exporter),
		sdktrace.WithResource(resource.NewSchemaless(service...)),
		sdktrace.WithSampler(sdktrace.ParentBased(sampler)),
	)
	return t, nil
}

// otelTLSConfigured reports whether an OpenTelemetry variable configures the security of
// the connection to the collector. The exporter reads these variables. If a file that they
// name is unreadable it still uses TLS, unless WithInsecure lets it send keys in clear
// text.
func otelTLSConfigured() bool {
	for _, prefix := range []string{"OTEL_EXPORTER_OTLP_", "OTEL_EXPORTER_OTLP_TRACES_"} {
		for _, name := range []string{"INSECURE", "CERTIFICATE", "CLIENT_CERTIFICATE"} {
			if strings.TrimSpace(os.Getenv(prefix+name)) != "" {
				return true
			}
		}
	}
	return false
}

// stop exports the remaining spans, and gives up after flushTimeout.
func (t *traces) stop() {
	if t == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	if t.provider.Shutdown(ctx) != nil {
		_ = t.exporter.SpanExporter.Shutdown(ctx) // ends the export under way
	}
	<-t.exporter.ended
}

// exporter logs when exports begin to fail, and when they succeed again.
type exporter struct {
	sdktrace.SpanExporter
	log     *logrus.Entry
	failing bool          // used only by ExportSpans, which is never called concurrently
	ended   chan struct{} // closed by Shutdown, after the last export
}

// ExportSpans implements sdktrace.SpanExporter. It returns no error, because
// OpenTelemetry would log each one.
func (e *exporter) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	err := e.SpanExporter.ExportSpans(ctx, spans)
	switch {
	case err != nil && !e.failing:
		e.log.WithError(err).Warn("traces cannot be exported and are dropped; requests are served as usual")
	case err == nil && e.failing:
		e.log.Info("traces are exported again")
	}
	e.failing = err != nil
	return nil
}

// Shutdown implements sdktrace.SpanExporter.
func (e *exporter) Shutdown(ctx context.Context) error {
	defer close(e.ended)
	return e.SpanExporter.Shutdown(ctx)
}
