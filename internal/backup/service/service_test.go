package service

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/storage/driver"
	"github.com/keelson-io/keelson/internal/testaid"
)

func TestRealPathOfMissingDirectory(t *testing.T) {
	t.Parallel()
	data, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(data, link); err != nil {
		t.Fatal(err)
	}
	if got, want := realPath(filepath.Join(link, "new", "backup")), filepath.Join(realPath(data), "new", "backup"); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

type reopening struct{ driver.Server }

func (reopening) Now() driver.ServerState { return driver.ServerState{Phase: driver.Reopening} }

func TestNoSnapshotOfUnservedData(t *testing.T) {
	s := Service{server: Server{Server: reopening{}}}
	if _, err := s.isBackupLeader(); err == nil {
		t.Error("data that is not served can be backed up")
	}
}

// Backups that hang in the file system do not keep the server from exiting.
func TestStopWithBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logger, hook := test.NewNullLogger()
		hung := startTask(t.Context(), jobs.Backup, func(context.Context) { <-t.Context().Done() })
		s := Service{Options: Options{Log: logrus.NewEntry(logger)}, scheduling: hung, shipping: hung, flush: make(chan struct{})}
		began := time.Now()
		s.Cancel()
		s.Finish()
		if took := time.Since(began); took != stopTimeout || !testaid.HasLine(hook, "a backup does not finish") {
			t.Errorf("it took %v, and logged %v", took, hook.AllEntries())
		}
	})
}
