package embed

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/testaid"
)

func TestRestoreIfEmptyRefusesRemains(t *testing.T) {
	t.Parallel()
	whole := t.TempDir()
	s, _ := start(t, Config{Backup: BackupConfig{Continuous: whole}})
	awaitShipped(t, whole, 1)
	putSome(t, clientOf(t, s), "a")
	noError(t, s.Close())
	for _, lost := range [][]string{{"t*"}, {"t*", "not-empty"}, {"t*", "writer-*"}, {"t0*"}, {"*-log-*", "*-merged-*"}} {
		dir := t.TempDir()
		noError(t, os.CopyFS(dir, os.DirFS(whole)))
		for _, pattern := range lost {
			files, err := filepath.Glob(filepath.Join(dir, pattern))
			noError(t, err)
			for _, file := range files {
				noError(t, os.Remove(file))
			}
		}
		data := shortDir(t)
		cfg := Config{
			DataDir: data, ListenClientURLs: []string{"unix://" + data + "/k.sock"}, Logger: testaid.NoLog(),
			Backup: BackupConfig{Continuous: dir, RestoreIfEmpty: true},
		}
		s, err := Start(t.Context(), cfg)
		if err == nil {
			noError(t, s.Close())
		}
		if err == nil || !strings.Contains(err.Error(), "set --continuous-backup to an empty location") {
			t.Errorf("without %q: %v", lost, err)
		}
		cfg.Backup.Continuous = t.TempDir() // as the error advises
		s, err = Start(t.Context(), cfg)
		noError(t, err)
		noError(t, s.Close())
	}
}

// A restored node's own name is not that of its cluster, which ships.
func TestRestoredClusterTakesOverItsBackup(t *testing.T) {
	t.Parallel()
	dir, settings := shortDir(t), BackupConfig{Continuous: t.TempDir(), ContinuousInterval: 20 * time.Millisecond}
	s, _ := start(t, Config{Backup: settings})
	awaitShipped(t, settings.Continuous, putSome(t, clientOf(t, s), "a"))
	noError(t, s.Close())

	cfg := nodeConfig(dir, 0, ClusterStateNew, 0)
	cfg.Backup = settings
	cfg.Backup.RestoreIfEmpty = true
	node := startNode(t, cfg)
	var revision int64
	testaid.Eventually(t, "a put succeeds", func() bool {
		resp, err := node.client.Put(timeout(t), "b", "")
		if err == nil {
			revision = resp.Header.Revision
		}
		return err == nil
	})
	if timelines := awaitShipped(t, settings.Continuous, revision); len(timelines) != 2 {
		t.Errorf("timelines: %+v", timelines)
	}
}
