package embed

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/health"
	"github.com/keelson-io/keelson/internal/health/probe"
	"github.com/keelson-io/keelson/internal/testaid"
)

// awaitProblem asks the servers for their status until it has a problem with the code.
func awaitProblem(t *testing.T, code string, servers ...*Server) *health.Report {
	t.Helper()
	p := probe.Prober{Timeout: time.Minute}
	for _, s := range servers {
		p.Config.Endpoints = append(p.Config.Endpoints, clientOf(t, s).Endpoints()[0])
	}
	ctx, tick := timeout(t), time.Tick(100*time.Millisecond)
	for {
		r, _ := p.Report(t.Context()) // the report includes the error
		if slices.ContainsFunc(r.Problems, func(p health.Problem) bool { return p.Code == code }) {
			return r
		}
		select {
		case <-tick:
		case <-ctx.Done():
			t.Fatalf("the status has no problem %q:\n%s", code, r.Text())
		}
	}
}

// TestStatusOfOtherHistory: the only node with the data must not look like one that lags.
func TestStatusOfOtherHistory(t *testing.T) {
	t.Parallel()
	configs := configsOf(shortDir(t))
	nodes := readyNodes(t, configs...)
	nodes[0].write(t, "real")
	closeNodes(t, nodes...)
	for _, cfg := range configs[1:] {
		if err := os.RemoveAll(cfg.DataDir); err != nil {
			t.Fatal(err)
		}
	}
	nodes = readyNodes(t, configs[1:]...)
	start(t, configs[0])
	if text := awaitProblem(t, "other-history", nodes[0].Server).Text(); testaid.Says(t, text, "caught up") {
		t.Errorf("the status advises waiting:\n%s", text)
	}
}

// TestStatusOfForcedBesideOld: the old nodes cannot reach the forced one, and elect a leader.
func TestStatusOfForcedBesideOld(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	configs := configsOf(dir)
	closeNodes(t, readyNodes(t, configs...)...)
	moved := nodeConfig(dir, 5, ClusterStateNew, 5)
	moved.DataDir = configs[0].DataDir
	alone := readyNodes(t, forced(moved))[0].Server
	old := readyNodes(t, configs[1:]...)[0].Server
	awaitProblem(t, "other-cluster", alone, old)
	awaitProblem(t, "other-cluster", old, alone)
}
