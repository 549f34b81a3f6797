package apiserver

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	coltracepb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/test/harness"
)

// collector is one of OpenTelemetry's that keeps the spans it gets.
type collector struct {
	coltracepb.UnimplementedTraceServiceServer

	mu    sync.Mutex
	spans map[string]*tracepb.Span // mu; by their ids
}

// Export implements coltracepb.TraceServiceServer.
func (c *collector) Export(_ context.Context, r *coltracepb.ExportTraceServiceRequest) (*coltracepb.ExportTraceServiceResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, resource := range r.ResourceSpans {
		for _, scope := range resource.ScopeSpans {
			for _, span := range scope.Spans {
				c.spans[string(span.SpanId)] = span
			}
		}
	}
	return &coltracepb.ExportTraceServiceResponse{}, nil
}

// ways returns the names of the spans from the first one of each trace down to those that
// are called name.
func (c *collector) ways(name string) (all []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, span := range c.spans {
		if span.Name != name {
			continue
		}
		way := name
		for parent := c.spans[string(span.ParentSpanId)]; parent != nil; parent = c.spans[string(parent.ParentSpanId)] {
			way = parent.Name + " > " + way
		}
		all = append(all, way)
	}
	return all
}

// TestTraces: the trace of a request to kube-apiserver goes on to keelson's log, with the
// settings that docs/monitoring.md has.
func TestTraces(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testaid.Must(t, err)
	c := &collector{spans: make(map[string]*tracepb.Span)}
	g := grpc.NewServer()
	coltracepb.RegisterTraceServiceServer(g, c)
	serving := make(chan error, 1)
	go func() { serving <- g.Serve(l) }()
	defer func() {
		g.Stop()
		testaid.Must(t, <-serving)
	}()

	root, err := harness.Root()
	testaid.Must(t, err)
	page, err := os.ReadFile(filepath.Join(root, "docs", "monitoring.md"))
	testaid.Must(t, err)
	blocks := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	if len(blocks) != 2 {
		t.Fatalf("docs/monitoring.md has %d files", len(blocks))
	}
	var files []string
	for i, name := range []string{"keelson.yaml", "tracing.yaml"} {
		files = append(files, filepath.Join(harness.TempDir(t), name))
		text := strings.NewReplacer("127.0.0.1:4317", l.Addr().String(), "PerMillion: 1000", "PerMillion: 1000000").Replace(blocks[i][1])
		if release(t).Minor() < 34 {
			text = strings.Replace(text, "k8s.io/v1 ", "k8s.io/v1beta1 ", 1)
		}
		testaid.Must(t, os.WriteFile(files[i], []byte(text), 0o600))
	}
	k := startOn(t, harness.StartServer(t, harness.Keelson, "--config-file", files[0]), "--tracing-config-file="+files[1])
	ns := k.namespace(t, "traced")
	_, err = k.client.CoreV1().ConfigMaps(ns).Create(t.Context(), configMap("a", ""), metav1.CreateOptions{})
	testaid.Must(t, err)
	var ways []string
	harness.Eventually(t, "a trace from kube-apiserver to the log", func() bool {
		for _, way := range c.ways("append") {
			if strings.Contains(way, "configmaps") && strings.HasSuffix(way, " > etcdserverpb.KV/Txn > etcdserverpb.KV/Txn > txn > append") {
				ways = append(ways, way)
			}
		}
		return len(ways) > 0
	})
	t.Log(ways[0])
	testaid.Must(t, k.api.Stop())
	testaid.Must(t, k.backend.Stop())
}
