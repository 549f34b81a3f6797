package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/keelson-io/keelson/internal/storage/datadir"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/embedtest"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
	"github.com/keelson-io/keelson/pkg/embed"
)

// sameHash makes sure that all nodes have the same data.
func sameHash(ctx context.Context, t *testing.T, nodes []*embedtest.Node) {
	t.Helper()
	var hashes []uint32
	for _, n := range nodes {
		if _, err := n.Client().Get(ctx, "k"); err != nil { // fences
			t.Fatalf("Get: %v", err)
		}
		h, err := n.Client().HashKV(ctx, n.Endpoint(), 0)
		if err != nil {
			t.Fatalf("HashKV: %v", err)
		}
		hashes = append(hashes, h.Hash)
	}
	for _, h := range hashes {
		if h != hashes[0] {
			t.Errorf("the nodes have different data: %x", hashes)
		}
	}
}

func addLearner(t *testing.T, through *embedtest.Node, dir string, i int) (id uint64) {
	t.Helper()
	added, err := through.Client().MemberAddAsLearner(testaid.Context(t), []string{fmt.Sprintf("unix://%s/p%d", dir, i)})
	testaid.Must(t, err)
	return added.Member.ID
}

func forced(cfg embed.Config) embed.Config {
	cfg.Cluster.ForceNewCluster = true
	return cfg
}

// refusedStart returns the error of a start that must fail for its configuration.
func refusedStart(t *testing.T, cfg embed.Config, want string) string {
	t.Helper()
	s := embedtest.New(t, cfg)
	err := s.Launch(t.Context())
	if err == nil {
		_ = s.Close()
	}
	if !errors.Is(err, embed.ErrConfig) || !strings.Contains(err.Error(), want) {
		t.Fatalf("the start of %s: %v, want %q", cfg.Name, err, want)
	}
	return err.Error()
}

// hasAll checks the number of members, and that the keys exist.
func hasAll(t *testing.T, n *embedtest.Node, members int, keys ...string) {
	t.Helper()
	if list, err := n.Client().MemberList(testaid.Context(t)); err != nil || len(list.Members) != members {
		t.Fatalf("the members are %v, %v, want %d", list, err, members)
	}
	for _, key := range keys {
		if got, err := n.Client().Get(testaid.Context(t), key); err != nil || len(got.Kvs) != 1 {
			t.Fatalf("%s: %v, %v", key, got, err)
		}
	}
}

func write(t *testing.T, n *embedtest.Node, key string) {
	t.Helper()
	for ctx := testaid.Context(t); ; {
		if _, err := n.Client().Put(ctx, key, "v"); err == nil {
			return
		} else if ctx.Err() != nil { // else the leader has just changed
			t.Fatal(err)
		}
	}
}

// notes returns the notes of keelson check on dir.
func notes(t *testing.T, dir string) string {
	t.Helper()
	report, err := datadir.Place(dir).Check(t.Context(), nil)
	testaid.Must(t, err)
	return strings.Join(report.Notes, "\n")
}

// nodeMetrics are the numbers in what /metrics of a node shows, by name and
// labels.
func nodeMetrics(t *testing.T, n *embedtest.Node) map[string]float64 {
	t.Helper()
	m := make(map[string]float64)
	for _, found := range regexp.MustCompile(`(?m)^([^# ]\S*) (\S+)$`).FindAllStringSubmatch(nodetest.Metrics(t, n.Endpoint()), -1) {
		v, err := strconv.ParseFloat(found[2], 64)
		if err != nil {
			t.Fatal(err)
		}
		m[found[1]] = v
	}
	return m
}

// problems returns what keelson check finds in dir.
func problems(t *testing.T, dir string) string {
	t.Helper()
	report, err := datadir.Place(dir).Check(t.Context(), func(int64, int64) {})
	testaid.Must(t, err)
	if report.Count() == 0 {
		return ""
	}
	return fmt.Sprintf("%+v", report)
}
