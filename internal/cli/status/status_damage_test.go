package status_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/storage/layout"
	"github.com/keelson-io/keelson/internal/testaid"
	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

const damagedKey = "/registry/configmaps/shop/app"

// withDamagedValue returns a stopped server whose newest value of damagedKey is beyond repair.
// Only the retained history has the earlier version, revision 2.
func withDamagedValue(t *testing.T) *clitest.Server {
	w := clitest.NewServer(t, "--history-retention=1h")
	s := &clitest.Store{T: t, Client: clitest.Connect(t, w.Endpoint), Endpoint: w.Endpoint}
	for _, text := range []string{"still intact", "to be damaged"} {
		s.Set(damagedKey, `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"app","namespace":"shop"},"data":{"a":"`+text+`"}}`)
	}
	s.Set(damagedKey+"2", "sound")
	s.CompactAll()
	w.Stop(syscall.SIGTERM)
	path := filepath.Join(w.Dir, "data", layout.Database)
	file, err := os.ReadFile(path)
	testaid.Must(t, errors.Join(err, os.WriteFile(path, bytes.ReplaceAll(file, []byte("to be damaged"), []byte("has been hit!")), 0o600)))
	return w
}

func discardDamagedValue(t *testing.T, w *clitest.Server) {
	s := &clitest.Store{T: t, Client: clitest.Connect(t, w.Endpoint), Endpoint: w.Endpoint}
	testaid.Must(t, clitest.ErrOf(s.Delete(t.Context(), damagedKey)))
	s.CompactAll()
}

func TestStatusOfDamagedValue(t *testing.T) {
	t.Parallel()
	w := withDamagedValue(t)
	w.Restart(t, "--history-retention=1h")
	if _, err := clitest.Connect(t, w.Endpoint).Get(t.Context(), damagedKey, clientv3.WithPrefix()); err == nil {
		t.Fatal("the damaged value was read")
	}
	clitest.Settles(t, clitest.ExitFailed, w.Status, "default has found damaged values", "keelson check")
	discardDamagedValue(t, w)
	clitest.Settles(t, clitest.ExitOK, w.Status, clitest.Warned)

	_, stderr, _ := clitest.Run(t, nil, "undelete", "cm/app", "-n", "shop", "--from="+w.Endpoint)
	if !strings.Contains(stderr, "its value was damaged and is lost") {
		t.Errorf("undelete does not name the cause: %s", stderr)
	}
}

// TestStatusOfDamageThatABackupFound: no client has read the value.
func TestStatusOfDamageThatABackupFound(t *testing.T) {
	t.Parallel()
	w := withDamagedValue(t)
	w.Restart(t, "--history-retention=1h")
	if _, _, code := clitest.Run(t, nil, "snapshot", "save", "--endpoints="+w.Endpoint, filepath.Join(w.Dir, "backup.db")); code != clitest.ExitFailed {
		t.Fatalf("saving the damaged data ends with exit code %d", code)
	}
	clitest.Settles(t, clitest.ExitFailed, w.Status, "default has found damaged values")
	discardDamagedValue(t, w)
	clitest.Settles(t, clitest.ExitOK, w.Status, clitest.Warned)
}

// TestHistoryAfterRepairAdvice follows the advice of a repair that deletes a key.
func TestHistoryAfterRepairAdvice(t *testing.T) {
	t.Parallel()
	w := withDamagedValue(t)
	data := filepath.Join(w.Dir, "data")
	if stdout, stderr, code := clitest.Run(t, nil, "repair", "--data-dir="+data); code != clitest.ExitOK || !strings.Contains(stdout, "in the retained history") {
		t.Fatalf("exit code %d: %s%s", code, stdout, stderr)
	}
	w.Restart(t, "--history-retention=1h")
	if stdout, stderr, _ := clitest.Run(t, nil, "get", "cm/app", "-n", "shop", "--revision=2", "--from="+w.Endpoint); !strings.Contains(stdout, "still intact") {
		t.Errorf("the earlier version is not found: %s%s", stdout, stderr)
	}
}
