package embed

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/storage/repair"
	"github.com/keelson-io/keelson/pkg/datadir"
	"github.com/keelson-io/keelson/pkg/eventlog"
	"github.com/keelson-io/keelson/pkg/snapshot"
)

const firstWAL = "/raft/wal/0000000000000000-0000000000000000.wal"

// TestForceLostEndOfLog: forcing must not hide the damage, or remove the nodes that are intact.
func TestForceLostEndOfLog(t *testing.T) {
	t.Parallel()
	configs := configsOf(shortDir(t))
	closeNodes(t, readyNodes(t, configs...)...)
	file := configs[0].DataDir + firstWAL
	older, err := os.ReadFile(file)
	noError(t, err)
	nodes := readyNodes(t, configs...)
	nodes[0].write(t, "acknowledged")
	closeNodes(t, nodes...)
	noError(t, os.WriteFile(file, older, 0o600))

	cfg := forced(configs[0])
	logger, _ := test.NewNullLogger()
	cfg.Logger = logrus.NewEntry(logger)
	s, err := Start(t.Context(), cfg)
	if err == nil {
		_ = s.Close()
	}
	if !errors.Is(err, eventlog.ErrCorrupt) {
		t.Fatalf("forcing the damaged node: %v", err)
	}
	if found := problems(t, cfg.DataDir); !strings.Contains(found, "the end of the Raft log is lost") {
		t.Errorf("afterwards check finds %q", found)
	}
	readyNodes(t, configs[1:]...)[0].hasAll(t, 3, "acknowledged")
}

// TestForceTruncatedLog: forcing replaces the log, so it is the last chance to report a truncation.
func TestForceTruncatedLog(t *testing.T) {
	t.Parallel()
	cfg := nodeConfig(shortDir(t), 1, ClusterStateNew, 1)
	n := readyNodes(t, cfg)[0]
	n.write(t, "k")
	closeNodes(t, n)
	data, err := os.ReadFile(cfg.DataDir + firstWAL)
	noError(t, err)
	noError(t, os.Truncate(cfg.DataDir+firstWAL, int64(len(bytes.TrimRight(data, "\x00"))+7)/8*8))
	s, hook := start(t, forced(cfg))
	awaitReady(t, s)
	for _, e := range hook.AllEntries() {
		if strings.Contains(e.Message, "has been truncated") {
			return
		}
	}
	t.Error("the log does not mention the truncation")
}

// TestForceAtAddressOfLostNode: the node's own listener is no sign that another member is alive.
func TestForceAtAddressOfLostNode(t *testing.T) {
	t.Parallel()
	configs := configsOf(shortDir(t))
	nodes := readyNodes(t, configs...)
	nodes[0].write(t, "k")
	closeNodes(t, nodes...)
	moved := forced(configs[1])
	moved.DataDir = configs[0].DataDir
	readyNodes(t, moved)[0].hasAll(t, 1, "k")
}

// TestForceStaleSurvivor: of two survivors among five, only the one with the newer log can be forced.
func TestForceStaleSurvivor(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	var configs []Config
	for i := 1; i <= 5; i++ {
		configs = append(configs, nodeConfig(dir, i, ClusterStateNew, 1, 2, 3, 4, 5))
	}
	nodes := readyNodes(t, configs...)
	closeNodes(t, nodes[1])
	nodes[0].write(t, "acknowledged")
	nodes[0].hasAll(t, 5, "acknowledged")
	closeNodes(t, nodes[2:]...)
	refusedStart(t, forced(configs[1]), "could lose acknowledged writes: n1 at")
	closeNodes(t, nodes[0])
	startNode(t, configs[1]) // an older log is no reason to refuse
	readyNodes(t, forced(configs[0]))[0].hasAll(t, 1, "acknowledged")
}

// TestRescueDamagedNodeThatIsAhead follows the advice for a lost majority whose only undamaged
// node lags: the revisions show which node has the writes, and the rescue keeps them.
func TestRescueDamagedNodeThatIsAhead(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	configs := configsOf(dir)
	nodes := readyNodes(t, configs...)
	closeNodes(t, nodes[2])
	nodes[0].write(t, "acknowledged")
	nodes[0].hasAll(t, 3, "acknowledged")
	closeNodes(t, nodes[:2]...)
	damaged := configs[0].DataDir
	wal, err := os.ReadFile(damaged + firstWAL)
	noError(t, err)
	noError(t, os.WriteFile(damaged+firstWAL, bytes.ReplaceAll(wal, []byte("acknowledged"), []byte("has been hit")), 0o600))

	stale := readyNodes(t, forced(configs[2]))[0]
	got, err := stale.client.Get(timeout(t), "acknowledged")
	noError(t, err)
	closeNodes(t, stale)
	report, err := datadir.Place(damaged).Check(t.Context(), nil)
	noError(t, err)
	if report.Clean() || report.Revision <= got.Header.Revision {
		t.Fatalf("the undamaged node is at revision %d, and the check of the damaged one reports %+v", got.Header.Revision, report)
	}

	rescued := nodeConfig(dir, 1, ClusterStateNew, 1)
	rescued.DataDir = filepath.Join(damaged, "alone")
	noError(t, os.Mkdir(rescued.DataDir, 0o700))
	files, err := filepath.Glob(filepath.Join(damaged, "keelson.db*"))
	noError(t, err)
	for _, file := range files {
		noError(t, snapshot.CopyFile(filepath.Join(rescued.DataDir, filepath.Base(file)), file))
	}
	_, err = repair.Run(t.Context(), repair.Options{Dir: rescued.DataDir, Bump: 1_000_000_000})
	noError(t, err)
	readyNodes(t, rescued)[0].hasAll(t, 1, "acknowledged")
}
