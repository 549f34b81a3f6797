// Package embedding is a program that links its datastore in, as k3s does, and switches from kine to keelson.
package embedding

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/k3s-io/kine/pkg/endpoint"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/storage/wal"

	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
)

const key = "/registry/configmaps/default/a"

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// TestMain is the program's previous release if WITH_KINE is set. It creates a key, and exits without closing anything.
func TestMain(m *testing.M) {
	if os.Getenv("WITH_KINE") == "" {
		os.Exit(m.Run())
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	etcd := must(endpoint.Listen(ctx, endpoint.Config{WaitGroup: new(sync.WaitGroup), NotifyInterval: time.Second, CompactBatchSize: 1000, PollBatchSize: 500}))
	client := must(clientv3.New(clientv3.Config{Endpoints: etcd.Endpoints}))
	must(client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", 0)).Then(clientv3.OpPut(key, "kine")).Commit())
}

func TestSwitchFromKine(t *testing.T) {
	tier.Scheduled(t, "kine")
	t.Chdir(t.TempDir())
	withKine := func() ([]byte, error) {
		previous := exec.CommandContext(t.Context(), must(os.Executable()))
		previous.Env = append(os.Environ(), "WITH_KINE=true")
		return previous.CombinedOutput()
	}
	if out, err := withKine(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, want := range []string{"kine", "keelson"} { // k3s starts its datastore twice
		server := must(embed.Start(t.Context(), embed.Config{Kine: &embed.KineConfig{}, MetricsRegisterer: prometheus.DefaultRegisterer}))
		client := must(clientv3.New(clientv3.Config{Endpoints: server.Endpoints()}))
		if got := must(client.Put(t.Context(), key, "keelson", clientv3.WithPrevKV())).PrevKv.GetValue(); string(got) != want {
			t.Errorf("the value was %q, want %q", got, want)
		}
		if server.LeaderElect() {
			t.Error("SQLite needs no leader election")
		}
		if !hasMetrics() {
			t.Error("the host lacks keelson's metrics")
		}
		must(0, client.Close())
		must(0, server.Close())
		if hasMetrics() {
			t.Error("the metrics outlive the server")
		}
	}
	if wal.SegmentSizeBytes != 64e6 {
		t.Errorf("the host's etcd now has WAL segments of %d bytes", wal.SegmentSizeBytes)
	}
}

func hasMetrics() bool {
	return slices.ContainsFunc(must(prometheus.DefaultGatherer.Gather()), func(f *dto.MetricFamily) bool {
		return f.GetName() == "keelson_etcd_mvcc_put_total"
	})
}

// kine imports the profiler itself, so this program's default mux cannot show it.
func TestDefaultMuxGetsNoProfiler(t *testing.T) {
	tier.Scheduled(t, "kine")
	packages := must(exec.CommandContext(t.Context(), "go", "list", "-deps", "github.com/keelson-io/keelson/pkg/embed").Output())
	if slices.Contains(strings.Fields(string(packages)), "net/http/pprof") {
		t.Error("pkg/embed imports net/http/pprof")
	}
}
