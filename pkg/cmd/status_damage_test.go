package cmd

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/pkg/drivers/sqlite"
)

const damagedKey = "/registry/configmaps/shop/app"

// withDamagedValue returns a stopped server whose newest value of damagedKey is beyond repair.
// Only the retained history has the earlier version, revision 2.
func withDamagedValue(t *testing.T) *watched {
	w := newWatched(t, "--history-retention=1h")
	s := &kubeStore{t: t, Client: connect(t, w.endpoint), endpoint: w.endpoint}
	for _, text := range []string{"still intact", "to be damaged"} {
		s.put(damagedKey, `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"app","namespace":"shop"},"data":{"a":"`+text+`"}}`)
	}
	s.put(damagedKey+"2", "sound")
	s.compactAll()
	w.stop(syscall.SIGTERM)
	path := filepath.Join(w.dir, "data", sqlite.FileName)
	file, err := os.ReadFile(path)
	must(t, errors.Join(err, os.WriteFile(path, bytes.ReplaceAll(file, []byte("to be damaged"), []byte("has been hit!")), 0o600)))
	return w
}

func discardDamagedValue(t *testing.T, w *watched) {
	s := &kubeStore{t: t, Client: connect(t, w.endpoint), endpoint: w.endpoint}
	must(t, errOf(s.Delete(t.Context(), damagedKey)))
	s.compactAll()
}

func TestStatusOfDamagedValue(t *testing.T) {
	t.Parallel()
	w := withDamagedValue(t)
	w.start(t, "--history-retention=1h")
	if _, err := connect(t, w.endpoint).Get(t.Context(), damagedKey, clientv3.WithPrefix()); err == nil {
		t.Fatal("the damaged value was read")
	}
	settles(t, exitFailed, w.status, "default has found damaged values", "keelson check")
	discardDamagedValue(t, w)
	settles(t, exitOK, w.status, allWell)

	_, stderr, _ := keelson(t, nil, "undelete", "cm/app", "-n", "shop", "--from="+w.endpoint)
	if !strings.Contains(stderr, "its value was damaged and is lost") {
		t.Errorf("undelete does not name the cause: %s", stderr)
	}
}

// TestStatusOfDamageThatABackupFound: no client has read the value.
func TestStatusOfDamageThatABackupFound(t *testing.T) {
	t.Parallel()
	w := withDamagedValue(t)
	w.start(t, "--history-retention=1h")
	if _, _, code := keelson(t, nil, "snapshot", "save", "--endpoints="+w.endpoint, filepath.Join(w.dir, "backup.db")); code != exitFailed {
		t.Fatalf("saving the damaged data ends with exit code %d", code)
	}
	settles(t, exitFailed, w.status, "default has found damaged values")
	discardDamagedValue(t, w)
	settles(t, exitOK, w.status, allWell)
}

// TestHistoryAfterRepairAdvice follows the advice of a repair that deletes a key.
func TestHistoryAfterRepairAdvice(t *testing.T) {
	t.Parallel()
	w := withDamagedValue(t)
	data, repaired := filepath.Join(w.dir, "data"), filepath.Join(w.dir, "repaired")
	if stdout, stderr, code := keelson(t, nil, "repair", "--data-dir="+data); code != exitOK || !strings.Contains(stdout, "add the history directory") {
		t.Fatalf("exit code %d: %s%s", code, stdout, stderr)
	}
	must(t, os.Rename(data, repaired))
	originals, err := filepath.Glob(filepath.Join(repaired, "before-repair-*"))
	must(t, err)
	must(t, os.Rename(originals[0], data))
	must(t, os.Rename(filepath.Join(repaired, "history"), filepath.Join(data, "history")))
	w.start(t, "--history-retention=1h")
	discardDamagedValue(t, w)
	if stdout, stderr, _ := keelson(t, nil, "get", "cm/app", "-n", "shop", "--revision=2", "--from="+w.endpoint); !strings.Contains(stdout, "still intact") {
		t.Errorf("the earlier version is not found: %s%s", stdout, stderr)
	}
}
