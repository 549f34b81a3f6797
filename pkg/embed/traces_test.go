package embed

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/hex"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/sirupsen/logrus/hooks/test"
	clientv3 "go.etcd.io/etcd/client/v3"
	coltracepb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/certtest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
)

// collector is one of OpenTelemetry's that keeps what it gets.
type collector struct {
	coltracepb.UnimplementedTraceServiceServer
	address string

	mu       sync.Mutex
	requests []*coltracepb.ExportTraceServiceRequest // mu
}

func newCollector(t *testing.T, options ...grpc.ServerOption) *collector {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := &collector{address: l.Addr().String()}
	g := grpc.NewServer(options...)
	coltracepb.RegisterTraceServiceServer(g, c)
	serving := make(chan error, 1)
	go func() { serving <- g.Serve(l) }()
	t.Cleanup(func() {
		g.Stop()
		if err := <-serving; err != nil {
			t.Error(err)
		}
	})
	return c
}

// Export implements coltracepb.TraceServiceServer.
func (c *collector) Export(_ context.Context, r *coltracepb.ExportTraceServiceRequest) (*coltracepb.ExportTraceServiceResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests = append(c.requests, r)
	return &coltracepb.ExportTraceServiceResponse{}, nil
}

// collected is a span and whose it is.
type collected struct {
	*tracepb.Span
	service map[string]string
}

// spans returns what has come so far.
func (c *collector) spans() (all []collected) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.requests {
		for _, resource := range r.ResourceSpans {
			service := make(map[string]string)
			for _, a := range resource.Resource.Attributes {
				service[a.Key] = a.Value.GetStringValue()
			}
			for _, scope := range resource.ScopeSpans {
				for _, span := range scope.Spans {
					all = append(all, collected{span, service})
				}
			}
		}
	}
	return all
}

func (s collected) attribute(key string) string {
	for _, a := range s.Attributes {
		if a.Key == key {
			return a.Value.GetStringValue()
		}
	}
	return ""
}

// path walks down from parent by the names of spans.
func path(t *testing.T, all []collected, parent []byte, names ...string) (found collected) {
	t.Helper()
	for _, name := range names {
		at := slices.IndexFunc(all, func(s collected) bool { return s.Name == name && bytes.Equal(s.ParentSpanId, parent) })
		if at < 0 {
			t.Fatalf("no span %q below %x, of %v", name, parent, names)
		}
		found = all[at]
		parent = found.SpanId
	}
	return found
}

// in returns ctx for requests that belong to a trace.
func in(ctx context.Context, trace, span string, recorded bool) context.Context {
	flags := 0
	if recorded {
		flags = 1
	}
	return metadata.AppendToOutgoingContext(ctx, "traceparent", fmt.Sprintf("00-%s-%s-%02x", trace, span, flags))
}

const (
	callersTrace = "0af7651916cd43dd8448eb211c80319c"
	callersSpan  = "b7ad6b7169203331"
)

func tracedConfig(c *collector, rate int) TracingConfig {
	return TracingConfig{Enable: true, Address: c.address, InstanceID: "one", SamplingRate: rate}
}

// TestTraces: a request of a recorded trace is traced whatever the sampling rate is, one of
// a trace that is not recorded is not, and the rate is for the others. All spans that are
// finished when the server stops are exported, and none has a value.
func TestTraces(t *testing.T) {
	t.Parallel()
	caller, err := hex.DecodeString(callersSpan)
	if err != nil {
		t.Fatal(err)
	}
	for _, rate := range []int{0, maxSamplingRate} {
		t.Run(fmt.Sprint("rate ", rate), func(t *testing.T) {
			t.Parallel()
			collector := newCollector(t)
			s, _ := start(t, Config{Tracing: tracedConfig(collector, rate)})
			client, ctx := clientOf(t, s), testaid.Context(t)
			for key, ctx := range map[string]context.Context{
				"recorded": in(ctx, callersTrace, callersSpan, true),
				"not":      in(ctx, "1"+callersTrace[1:], callersSpan, false),
				"alone":    ctx,
			} {
				if _, err := client.Put(ctx, key, "a secret value"); err != nil {
					t.Fatal(err)
				}
				if _, err := client.Txn(ctx).If(clientv3.Compare(clientv3.Value(key), "=", "a secret value")).Then(clientv3.OpGet(key)).Commit(); err != nil {
					t.Fatal(err)
				}
				if _, err := client.Get(ctx, key); err != nil {
					t.Fatal(err)
				}
				if _, err := client.Delete(ctx, "absent"); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := client.Put(in(ctx, callersTrace, callersSpan, true), "\xff"+strings.Repeat("long", 1000), "a secret value"); err != nil {
				t.Fatal(err)
			}
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			all := collector.spans()
			put := path(t, all, caller, "etcdserverpb.KV/Put", "put")
			if trace := hex.EncodeToString(put.TraceId); trace != callersTrace || put.attribute("key") != "recorded" {
				t.Errorf("the put is of trace %s: %v", trace, put)
			}
			if want := map[string]string{"service.name": "etcd", "service.instance.id": "one"}; fmt.Sprint(put.service) != fmt.Sprint(want) {
				t.Errorf("the service is %v, not %v", put.service, want)
			}
			for _, step := range []string{"queue", "evaluate", "append"} {
				if s := path(t, all, put.SpanId, step); s.StartTimeUnixNano < put.StartTimeUnixNano || s.EndTimeUnixNano > put.EndTimeUnixNano || s.EndTimeUnixNano < s.StartTimeUnixNano {
					t.Errorf("%s is not within the put: %v, %v", step, s, put)
				}
			}
			path(t, all, caller, "etcdserverpb.KV/Range", "range", "fence")
			path(t, all, caller, "etcdserverpb.KV/DeleteRange", "delete_range", "fence") // there is nothing to append
			if txn := path(t, all, caller, "etcdserverpb.KV/Txn", "txn"); txn.attribute("success_first_key") != "recorded" || txn.attribute("success_first_type") != "range" {
				t.Errorf("the txn is %v", txn)
			}
			keys := make(map[string]bool)
			for _, s := range all {
				if s.Name == "put" {
					keys[s.attribute("key")] = true
				}
			}
			if !keys["recorded"] || !keys[(`\xff` + strings.Repeat("long", 1000))[:1027]] || keys["not"] || keys["alone"] != (rate > 0) {
				t.Errorf("puts of %v are traced", keys)
			}
			for _, r := range collector.requests {
				if data, err := proto.Marshal(r); err != nil || bytes.Contains(data, []byte("secret")) {
					t.Errorf("spans have a value: %v, %v", r, err)
				}
			}
		})
	}
}

// TestTracesThroughLeader: the trace of a request that a follower passes on goes on at the
// leader, whether the request travels with others or alone.
func TestTracesThroughLeader(t *testing.T) {
	t.Parallel()
	collector := newCollector(t)
	dir := testaid.ShortDir(t)
	nodes := startNodes(t, Fixture.Configs(dir, 3, func(cfg *Config) {
		cfg.Tracing = tracedConfig(collector, 0)
		cfg.Tracing.InstanceID = cfg.Name
	})...)
	leader, follower := leaderAmong(t, nodes)
	ctx := in(testaid.Context(t), callersTrace, callersSpan, true)
	if _, err := follower.client.Put(ctx, "k", "v"); err != nil {
		t.Fatal(err)
	}
	if _, err := follower.client.Grant(ctx, 60); err != nil {
		t.Fatal(err)
	}
	if _, err := follower.client.Put(testaid.Context(t), "not traced", "v"); err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes {
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
	caller, err := hex.DecodeString(callersSpan)
	if err != nil {
		t.Fatal(err)
	}
	all := collector.spans()
	for _, names := range [][]string{
		{"etcdserverpb.KV/Put", "put", "forward", "etcdserverpb.KV/Put", "put", "append"},
		{"etcdserverpb.Lease/LeaseGrant", "lease_grant", "forward", "etcdserverpb.Lease/LeaseGrant", "lease_grant", "append"},
	} {
		if at := path(t, all, caller, names...); at.service["service.instance.id"] != leader.set.Name {
			t.Errorf("%v is on %v, and %s leads", names, at.service, leader.set.Name)
		}
		if sent := path(t, all, caller, names[:3]...); len(sent.Events) != 1 || sent.service["service.instance.id"] != follower.set.Name {
			t.Errorf("%v: %v", names[:3], sent)
		}
	}
	for _, s := range all {
		if hex.EncodeToString(s.TraceId) != callersTrace {
			t.Errorf("a span of another trace: %v", s)
		}
	}
}

// TestTracesWithTLS: OpenTelemetry's variables name the collector's CA, and the server's own
// certificate. If the file of the CA is missing, nothing is sent in clear text.
func TestTracesWithTLS(t *testing.T) {
	ca, dir := certtest.New(t), t.TempDir()
	ca.Write(t, filepath.Join(dir, "ca.crt"))
	ca.Issue(t, dir, "keelson")
	secure := grpc.Creds(credentials.NewTLS(&tls.Config{
		Certificates: []tls.Certificate{ca.Issue(t, dir, "collector")},
		ClientAuth:   tls.RequireAndVerifyClientCert, ClientCAs: ca.Pool(),
	}))
	t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "1")
	put := func(t *testing.T, c *collector) *test.Hook {
		t.Helper()
		s, hook := start(t, Config{Tracing: tracedConfig(c, maxSamplingRate)})
		if _, err := clientOf(t, s).Put(testaid.Context(t), "k", "v"); err != nil {
			t.Fatal(err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		return hook
	}
	t.Run("certificates", func(t *testing.T) {
		t.Setenv("OTEL_EXPORTER_OTLP_CERTIFICATE", filepath.Join(dir, "ca.crt"))
		t.Setenv("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", filepath.Join(dir, "keelson.crt"))
		t.Setenv("OTEL_EXPORTER_OTLP_CLIENT_KEY", filepath.Join(dir, "keelson.key"))
		c := newCollector(t, secure)
		put(t, c)
		path(t, c.spans(), nil, "etcdserverpb.KV/Put", "put", "append")
	})
	t.Run("no file", func(t *testing.T) {
		t.Setenv("OTEL_EXPORTER_OTLP_CERTIFICATE", filepath.Join(dir, "missing.crt"))
		c := newCollector(t)
		if hook := put(t, c); len(c.spans()) > 0 || testaid.CountLog(hook, "traces cannot be exported") != 1 {
			t.Errorf("%d spans came in clear text", len(c.spans()))
		}
	})
}

// TestTracesWithoutCollector: nobody listens at the collector's address, or somebody who
// never answers. Requests are served, one line says why there are no traces, and the server
// stops.
func TestTracesWithoutCollector(t *testing.T) {
	tier.Gate(t)
	t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "1")
	t.Setenv("OTEL_BSP_MAX_QUEUE_SIZE", "1") // so that the requests overflow it
	t.Setenv("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "1")
	for _, c := range []struct {
		name, timeout string
		silent        bool
	}{
		{"refused", "2000", false},
		{"silent", "3600000", true}, // nothing but the stop ends the export
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Setenv("OTEL_EXPORTER_OTLP_TIMEOUT", c.timeout)
			t.Setenv("OTEL_BSP_EXPORT_TIMEOUT", c.timeout)
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			if !c.silent {
				_ = l.Close()
			}
			s, hook := start(t, Config{Tracing: TracingConfig{Enable: true, Address: l.Addr().String(), SamplingRate: maxSamplingRate}})
			client, ctx := clientOf(t, s), testaid.Context(t)
			for range 3 {
				if _, err := client.Put(ctx, "k", "v"); err != nil {
					t.Fatal(err)
				}
				if !c.silent {
					testaid.AwaitLog(t, hook, "connection refused", 1)
				}
			}
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			if n := testaid.CountLog(hook, "traces cannot be exported"); n != 1 {
				t.Errorf("%d lines say that there are no traces", n)
			}
		})
	}
}
