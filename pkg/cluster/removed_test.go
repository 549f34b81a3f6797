package cluster_test

import (
	"errors"
	"os"
	"regexp"
	"testing"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/nodetest"
	"github.com/keelson-io/keelson/internal/testaid/tier"
	"github.com/keelson-io/keelson/pkg/embed"
	"github.com/keelson-io/keelson/pkg/raftlog"
)

// staysOut returns the error of a start that must fail because the node was removed.
func staysOut(t *testing.T, cfg embed.Config) string {
	t.Helper()
	logger, _ := test.NewNullLogger()
	cfg.Logger = logrus.NewEntry(logger)
	s, err := launch(testaid.Context(t), cfg)
	if err == nil {
		_ = s.Close()
	}
	if !errors.Is(err, raftlog.ErrRemoved) {
		t.Fatalf("the start of the removed node %s: %v", cfg.Name, err)
	}
	return err.Error()
}

// Two nodes that a recovery has removed are a majority of their own list. They serve again only on request.
func TestRemovedNodesStayOut(t *testing.T) {
	tier.Gate(t)
	t.Parallel()
	configs := configsOf(testaid.ShortDir(t))
	nodes := readyNodes(t, configs...)
	nodetest.CloseNodes(t, nodes[2])
	nodes[0].write(t, "acked")
	nodetest.CloseNodes(t, nodes[:2]...)
	mistake := readyNodes(t, forced(configs[2]))[0]
	for _, cfg := range configs[:2] {
		if old, _ := start(t, cfg); !errors.Is(old.Wait(), raftlog.ErrRemoved) {
			t.Fatalf("an old node ends with %v", old.Err())
		}
	}
	nodetest.CloseNodes(t, mistake)

	for _, cfg := range configs[:2] {
		staysOut(t, cfg)
		advice := regexp.MustCompile(`delete (\S+) on each`).FindStringSubmatch(staysOut(t, cfg))
		testaid.Must(t, os.Remove(advice[1]))
	}
	readyNodes(t, configs[:2]...)[0].hasAll(t, 3, "acked")
}
