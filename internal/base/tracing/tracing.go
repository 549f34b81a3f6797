// Package tracing adds OpenTelemetry spans for the steps of a traced request, below the
// span that the gRPC server has started. For a request that is not traced, it only looks
// into the context.
package tracing

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
)

// Scope is the instrumentation scope of keelson's own spans.
const Scope = "github.com/keelson-io/keelson"

// On reports whether the request of ctx is traced.
func On(ctx context.Context) bool { return trace.SpanFromContext(ctx).IsRecording() }

// Start starts a span for a step of the request of ctx. The caller ends it.
func Start(ctx context.Context, name string) (context.Context, trace.Span) {
	parent := trace.SpanFromContext(ctx)
	if !parent.IsRecording() {
		return ctx, noop.Span{}
	}
	return tracer(parent).Start(ctx, name)
}

// Record adds a span for a step that has ended. The request of ctx must be traced.
func Record(ctx context.Context, name string, began, ended time.Time, attributes ...attribute.KeyValue) {
	_, span := tracer(trace.SpanFromContext(ctx)).Start(ctx, name, trace.WithTimestamp(began), trace.WithAttributes(attributes...))
	span.End(trace.WithTimestamp(ended))
}

func tracer(parent trace.Span) trace.Tracer { return parent.TracerProvider().Tracer(Scope) }

// ParentKey is the W3C header that names the trace and the parent span of a request.
const ParentKey = "traceparent"

// Parent returns the value of ParentKey for a request to another server whose parent is
// span. It is empty if span is not valid.
func Parent(span trace.SpanContext) string {
	header := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(trace.ContextWithSpanContext(context.Background(), span), header)
	return header[ParentKey]
}

// WithParent returns ctx with the parent span that a request came with. It ignores an
// invalid value.
func WithParent(ctx context.Context, parent string) context.Context {
	return propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{ParentKey: parent})
}
